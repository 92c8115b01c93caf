/**
 * A program that follows the manual of commit d1d3d845, and uses its exports, values and types. It stands for users' code: if it stops
 * compiling or running, fix the package. Edit it only for a break that has an upgrade step in the changelog.
 */
import { useAcp, useMcp } from './agents.js'
import { useBus, useWireFormat } from './bus.js'
import { useChannels, useEphemeralEvents, useHandler, useRequestLimit } from './channels.js'
import { useErrorCode, useFetchHandlers, useMessages, useOwnEndpoint, useText } from './endpoints.js'
import { useFetch, useSessions, useStreams } from './http.js'
import { useLog, useLogHistory } from './log.js'
import { usePostgres, usePostgresHistory, useShutdown } from './postgres.js'
import { useCallbacks, useElectronPort, useKeys } from './publishing.js'
import { useCursor, useEviction, useHistory, useSchemas, useWatch } from './reading.js'
import { useRouter } from './router.js'
import { useAgent } from './spawned-agent.js'
import { useRedis, useSqlite } from './storage.js'
import { useLogKeys, usePostgresKeys, useSqliteKeys } from './stored-keys.js'
import { useTesting, useTestingOptions } from './testing.js'

async function main(redisUrl: string, postgresUrl: string) {
  for (const use of [
    useAcp,
    useMcp,
    useBus,
    useWireFormat,
    useChannels,
    useEphemeralEvents,
    useHandler,
    useRequestLimit,
    useText,
    useMessages,
    useErrorCode,
    useOwnEndpoint,
    useFetchHandlers,
    useStreams,
    useSessions,
    useFetch,
    useLog,
    useLogHistory,
    useKeys,
    useCallbacks,
    useElectronPort,
    useSchemas,
    useHistory,
    useWatch,
    useCursor,
    useEviction,
    useRouter,
    useAgent,
    useSqlite,
    useSqliteKeys,
    useLogKeys,
    useTesting,
    useTestingOptions,
  ])
    await use()
  await useRedis(redisUrl)
  for (const use of [usePostgres, usePostgresHistory, useShutdown, usePostgresKeys]) await use(postgresUrl)
  console.log('done')
}

void main(String(process.argv[2]), String(process.argv[3]))

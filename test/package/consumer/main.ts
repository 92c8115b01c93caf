/**
 * A program written against commit 5110485 that uses each of its exports, values and types. It stands for users' code:
 * if it stops compiling or running, fix the package and leave this folder as it is.
 */
import { useAcp, useMcp } from './agents.js'
import { useBus, useWireFormat } from './bus.js'
import { useFetch, useSessions, useStreams } from './http.js'
import { useRouter } from './router.js'
import { useRedis, useSqlite } from './storage.js'

async function main(redisUrl: string) {
  for (const use of [
    useBus,
    useWireFormat,
    useStreams,
    useSessions,
    useFetch,
    useRouter,
    useAcp,
    useMcp,
    useSqlite,
  ])
    await use()
  await useRedis(redisUrl)
  console.log('done')
}

void main(String(process.argv[2]))

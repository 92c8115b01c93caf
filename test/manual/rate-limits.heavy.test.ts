/** The express-rate-limit setup of docs/production/deploying.md, as printed. */

import { createServer, type RequestListener } from 'node:http'
import express from 'express'
import * as rateLimit from 'express-rate-limit'
import { expect, test } from 'vitest'
import { listen } from '../support/http/write-rules.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'
import { expectOnlyQuestionsCounted } from '../support/manual/rate-limits.ts'

async function deploy(route: RequestListener): Promise<number> {
  const app = express()
  evaluate(`import { app } from 'app'\n${printedWith('production/deploying.md', 'rateLimit(')}`, {
    app: { app },
    'express-rate-limit': rateLimit,
  })
  return (await listen(createServer(app.use(route)))).port
}

test('a chat is charged only for its questions', () => expectOnlyQuestionsCounted(100, deploy))

test('streams and ACP have their own limit, and a header does not bypass that of another route', async () => {
  const port = await deploy((_, res) => res.end())
  async function lastStatus(path: string) {
    const send = () => fetch(`http://127.0.0.1:${port}${path}`, { headers: { 'resumable-run': 'resume' } })
    for (let sent = 0; sent < 100; sent++) await (await send()).text()
    return (await send()).status
  }
  expect([await lastStatus('/login'), await lastStatus('/events'), await lastStatus('/acp')]).toEqual([
    429, 200, 200,
  ])
})

test('a reloaded page joins its response after the quota is used up', async () => {
  const url = `http://127.0.0.1:${await deploy((_, res) => res.end())}/api/chat`
  const ask = () => fetch(url, { method: 'POST' })
  for (let sent = 0; sent < 100; sent++) await (await ask()).text()
  const join = await fetch(`${url}/1/stream`, { headers: { 'resumable-run': 'start' } })
  expect([(await ask()).status, join.status]).toEqual([429, 200])
})

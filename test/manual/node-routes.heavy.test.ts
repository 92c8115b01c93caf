import assert from 'node:assert/strict'
import type { RequestListener } from 'node:http'
import { text } from 'node:stream/consumers'
import { transformSync } from 'esbuild'
import express from 'express'
import { inject } from 'light-my-request'
import { describe, expect, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { serve } from '../support/http/server.ts'
import { importPrinted, printedWith } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'

describe('the test of a Node route', () => {
  const printed = printedWith('guides/testing.md', 'light-my-request')
  const leaking = printed.replace("type === 'news'", 'true')

  /** `evaluate` does not support top-level await. */
  function run(source: string): Promise<void> {
    const { code } = transformSync(source.replace(/^import .*/gm, ''), { loader: 'ts' })
    const imports = { assert, inject, EventBus, serveSse }
    return new Function(...Object.keys(imports), `return (async () => {${code}})()`)(
      ...Object.values(imports),
    )
  }

  test('passes as printed', () => run(printed))

  test('fails if the route leaks', async () => {
    await expect(run(leaking)).rejects.toMatchObject({ operator: 'doesNotMatch' })
  })

  test('cannot see the leak without Last-Event-ID', async () => {
    await expect(run(leaking.replace("'last-event-id': '0'", ''))).rejects.toMatchObject({
      operator: 'match',
      actual: expect.not.stringContaining('Secret'),
    })
  })
})

describe('the body of a POST', () => {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"type":"news"}' }

  test('reaches the route that parses it first', async () => {
    const { createApp } = importPrinted<{ createApp(bus: EventBus): RequestListener }>(
      'reference/server.md',
      'post-route.ts',
      { express, 'resumable-bus/node': { serveSse } },
    )
    const bus = new EventBus()
    const { url } = await serve(createApp(bus), { readsBody: true })
    const response = await fetch(url('/events'), post)
    for (const type of ['news', 'sports']) bus.publish({ type })
    bus.end()
    expect((await response.text()).match(/^event: (news|sports)/gm)).toEqual(['event: news'])
  })

  test('is discarded once the stream has started', async () => {
    const { url, exchange } = await serve((req, res) => serveSse(new EventBus(), req, res), {
      readsBody: true,
    })
    const response = await fetch(url(), post)
    const { req } = await exchange()
    await until(() => req.readableEnded)
    expect(await text(req)).toBe('')
    await response.body?.cancel()
  })
})

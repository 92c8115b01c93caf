/** With the options of each chat recipe, a long response needs no second request. */

import { readFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type ResumableOptions, resumable, resumingFetch } from '../../src/integrations/fetch/index.ts'
import { range } from '../support/bus/frames.ts'
import { passWithTurns } from '../support/clock.ts'
import { printedCode, printedWith } from '../support/manual/printed.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

const recipe = (file: string) =>
  readFileSync(new URL(`../../examples/recipes/${file}`, import.meta.url), 'utf8')

const RECIPES = {
  'the guide': printedWith('guides/resumable-responses.md', 'resumable(respond'),
  'the security page': printedCode('production/security.md', 'chat.ts'),
  Hono: recipe('resumable-server.ts'),
  'the AI SDK': recipe('ai-sdk/create-chat.ts'),
  'Next.js': recipe('next/chat.ts'),
}

/** The recipe's numeric options. Its callbacks need its framework, and have their own tests. */
function limitsIn(code: string): ResumableOptions {
  const [, options] = /(?:resumable\(respond, |\?\?= createChat\()(\{.*?\}\))\n/s.exec(
    code,
  ) as RegExpExecArray
  const limits = (options as string).matchAll(/(\w+): ([\d_]+)/g)
  return Object.fromEntries([...limits].map(([, name, value]) => [name, Number(value?.replaceAll('_', ''))]))
}

const WORDS = 30
const WORD_MS = 5000

/** A response of two and a half minutes. `gate` stands for everything in front of the route. */
function ask(code: string, gate: () => Response | undefined) {
  function respond(): Response {
    const body = new ReadableStream({
      async start(controller) {
        for (const _ of range(1, WORDS)) {
          await new Promise((resolve) => setTimeout(resolve, WORD_MS))
          controller.enqueue(Buffer.from('word '))
        }
        controller.close()
      },
    })
    return new Response(body)
  }
  const chat = resumable(respond, { ownerOf: () => 'ann', ...limitsIn(code) })
  const chatFetch = resumingFetch({
    onAbort: 'detach',
    assumeResumable: true,
    fetch: async (url, init) => gate() ?? chat(new Request(url, init)),
  })
  let text: unknown
  chatFetch('http://localhost/chat/1', { method: 'POST', body: 'a question' })
    .then((response) => response.text())
    .catch((error) => error)
    .then((result) => (text = result))
  return { chat, text: () => text }
}

async function passWords(count: number): Promise<void> {
  for (const _ of range(1, count)) await passWithTurns(WORD_MS)
}

describe.each(Object.entries(RECIPES))('a long response of %s', (_, code) => {
  test('outlasts the token of its request', async () => {
    const expiresAt = Date.now() + 40_000
    const { text } = ask(code, () =>
      Date.now() < expiresAt ? undefined : new Response(null, { status: 401 }),
    )
    await passWords(WORDS)
    expect(text()).toBe('word '.repeat(WORDS))
  })

  test('finishes during a graceful shutdown', async () => {
    let isListening = true
    const { chat, text } = ask(code, () => (isListening ? undefined : new Response(null, { status: 502 })))
    await passWords(8)
    isListening = false
    const drained = chat.drain(WORDS * WORD_MS)
    await passWords(WORDS - 8)
    expect(text()).toBe('word '.repeat(WORDS))
    await drained
  })
})

/** `useChat` of the AI SDK with React in Chromium, through a path that cuts. */

import { createUIMessageStream, createUIMessageStreamResponse } from 'ai'
import { build } from 'esbuild'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { askUntilCut, cutPath, wordsOf } from '../support/fetch/server.ts'
import { cutsOf } from '../support/network/chaos-scene.ts'
import { describeInBrowser, launchBrowser } from './browser.ts'

const CUTS = cutsOf(20)

vi.setConfig({ testTimeout: 120_000 + CUTS * 5000 })

const WORDS = wordsOf(400)
const HALF = WORDS.length / 2

/**
 * Only the test has a time limit. A reset takes from Chromium what its page has not read yet, so that a third of the connections bring
 * nothing new, and each of those in a row is followed by a longer wait.
 */
const PATIENTLY = { timeout: 0 }

/** Its global `chat` is what `useChat` returned last. */
const PAGE = `
  import { useChat } from '@ai-sdk/react'
  import { DefaultChatTransport } from 'ai'
  import { createRoot } from 'react-dom/client'
  import { resumingFetch } from '../../src/integrations/fetch/index.ts'

  globalThis.chatFetch = resumingFetch({ onAbort: 'detach', assumeResumable: true })
  const transport = new DefaultChatTransport({ api: '/chat', fetch: chatFetch })
  function Chat() {
    globalThis.chat = useChat({ id: 'chat', resume: true, transport })
    return null
  }
  createRoot(document.body).render(<Chat />)
`

declare const chatFetch: { stop(): void }
declare const chat: {
  readonly status: string
  readonly error?: { readonly message: string }
  readonly messages: readonly {
    readonly role: string
    readonly parts: readonly { readonly text?: string }[]
  }[]
  sendMessage(message: { text: string }): Promise<void>
  stop(): Promise<void>
}

describeInBrowser('useChat', () => {
  let browser: Browser
  let script: string

  beforeAll(async () => {
    browser = await launchBrowser()
    const { outputFiles } = await build({
      stdin: { contents: PAGE, resolveDir: import.meta.dirname, loader: 'jsx' },
      bundle: true,
      minify: true,
      jsx: 'automatic',
      define: { 'process.env.NODE_ENV': '"production"' },
      write: false,
    })
    script = outputFiles[0]?.text ?? ''
  })

  afterAll(async () => {
    await browser?.close()
  })

  /** A page whose requests go through a cutting path. The handler stops in the middle of each answer until `goOn`. */
  async function scene() {
    const signals: AbortSignal[] = []
    let goOn = () => {}
    const path = await cutPath(
      ({ signal }) => {
        signals.push(signal)
        const half = new Promise<void>((resolve) => {
          goOn = resolve
        })
        const stream = createUIMessageStream({
          async execute({ writer }) {
            writer.write({ type: 'text-start', id: 't' })
            for (const delta of WORDS.slice(0, HALF)) writer.write({ type: 'text-delta', id: 't', delta })
            await half
            for (const delta of WORDS.slice(HALF)) writer.write({ type: 'text-delta', id: 't', delta })
            writer.write({ type: 'text-end', id: 't' })
          },
        })
        return createUIMessageStreamResponse({ stream })
      },
      3000,
      6,
      { ownerOf: () => 'ada', nameOf: () => 'chat' },
    )
    const context = await browser.newContext()
    onTestFinished(() => context.close())
    // The page itself does not come over the path.
    await context.route(path.url, (route) =>
      route.fulfill({
        contentType: 'text/html',
        body: '<!doctype html><body><script src="page.js"></script>',
      }),
    )
    await context.route(`${path.url}page.js`, (route) =>
      route.fulfill({ contentType: 'text/javascript; charset=utf-8', body: script }),
    )
    const page = await context.newPage()
    await page.goto(path.url)
    await page.waitForFunction(() => chat.status === 'ready')
    return { path, page, signals, goOn: () => goOn() }
  }

  /** Settles when the page shows the question: until React has rendered it, the answer before is the last message. */
  const ask = async (page: Page) => {
    const count = await page.evaluate(() => {
      void chat.sendMessage({ text: 'hello' })
      return chat.messages.length
    })
    await page.waitForFunction((count) => chat.messages.length > count, count)
  }
  /** Settles when the last answer has this text at least. */
  const shows = (page: Page, text: string) =>
    page.waitForFunction(
      (text) => {
        const { role, parts } = chat.messages.at(-1) ?? { role: '', parts: [] }
        if (chat.error) throw new Error(chat.error.message)
        return role === 'assistant' && parts.some((part) => part.text?.startsWith(text))
      },
      text,
      PATIENTLY,
    )
  const settles = (page: Page) =>
    page.waitForFunction(() => chat.status === 'ready' || chat.status === 'error', undefined, PATIENTLY)
  const lastText = (page: Page) =>
    page.evaluate(() => [chat.status, chat.messages.at(-1)?.parts.find((part) => part.text)?.text])

  it('has the whole answer of one run through cuts, also after a reload', async () => {
    const { path, page, goOn } = await scene()
    let count = 0
    await askUntilCut(
      path,
      CUTS,
      async () => {
        const begins = () => shows(page, WORDS[0] as string)
        await path.withoutReset(() => ask(page).then(begins))
        await shows(page, WORDS.slice(0, HALF).join(''))
        if (++count % 2) {
          await path.withoutReset(() => page.reload().then(begins))
          await shows(page, WORDS.slice(0, HALF).join(''))
        }
        goOn()
        await settles(page)
        expect(await lastText(page)).toEqual(['ready', WORDS.join('')])
      },
      () => path.runs,
    )
  })

  it('stops an answer', async () => {
    const { page, signals } = await scene()
    await ask(page)
    await shows(page, WORDS.slice(0, HALF).join(''))
    await page.evaluate(() => {
      chatFetch.stop()
      return chat.stop()
    })
    await vi.waitFor(() => expect(signals[0]?.aborted).toBe(true), 20_000)
    await settles(page)
    expect(await lastText(page)).toEqual(['ready', WORDS.slice(0, HALF).join('')])
  })
})

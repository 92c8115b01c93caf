import * as ai from 'ai'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { ResumableChatTransport } from '../../../src/integrations/ai-sdk/index.ts'
import { useConsole } from '../../support/console.ts'
import { until } from '../../support/until.ts'
import { chatSite, textOf } from './site.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
const printed = useConsole()

class PlainChat extends ai.AbstractChat<ai.UIMessage> {}

function start(siteOptions?: object) {
  const site = chatSite(siteOptions)
  const fetch: typeof globalThis.fetch = (url, init) => site.handle(new Request(url, init))
  function open(options: object = {}) {
    const load = async () => site.saved()
    const transport = new ResumableChatTransport({
      api: 'http://host/api/chat',
      user: 'ann',
      load,
      fetch,
      ...options,
    })
    const state: ai.ChatState<ai.UIMessage> = {
      status: 'ready',
      error: undefined,
      messages: [],
      snapshot: structuredClone.bind(globalThis),
      popMessage() {},
      pushMessage: (message) => state.replaceMessage(state.messages.length, message),
      replaceMessage(at, message) {
        state.messages = Object.assign([...state.messages], { [at]: message })
      },
    }
    const chat = new PlainChat({ id: 'c', transport, state })
    onTestFinished(transport.close)
    const text = () => textOf(chat.messages)
    return {
      chat,
      transport,
      text,
      join: () => transport.join(chat),
      shows: (all: string) => until(() => text() === all),
    }
  }
  /** Another tab asks, and its answer waits before the period. */
  async function startAnswer() {
    site.hold()
    const other = open()
    void other.chat.sendMessage({ text: 'Q1' })
    await other.shows('Q1 A1')
    return other
  }
  return { ...site, fetch, open, startAnswer }
}

test('a first load that stalls delays the join by 10 s, and undoes no later question', async () => {
  const { open } = start()
  const loads: ((messages: never[]) => void)[] = []
  const page = open({ load: () => new Promise((resolve) => loads.push(resolve)) })
  const onJoined = vi.fn()
  void page.join().then(onJoined)
  await vi.advanceTimersByTimeAsync(9900)
  expect(onJoined).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(100)
  await until(() => onJoined.mock.calls.length > 0)
  await page.chat.sendMessage({ text: 'Q1' })
  for (const finish of loads) finish([])
  await vi.advanceTimersByTimeAsync(0)
  expect([loads.length, page.text()]).toEqual([2, 'Q1 A1.'])
})

test.each(['before', 'long before', 'after'])(
  'a call of resumeStream %s the join skips no load',
  async (when) => {
    const { open, startAnswer, release } = start()
    await startAnswer()
    const page = open()
    if (when !== 'after') void page.chat.resumeStream()
    if (when === 'long before') await page.shows('A1')
    const joined = page.join()
    if (when === 'after') await page.chat.resumeStream()
    if (when === 'after') expect(page.chat.status).toBe('ready')
    await page.shows('Q1 A1')
    release()
    await joined
    expect([page.text(), page.chat.status]).toEqual(['Q1 A1.', 'ready'])
  },
)

test.each([true, false])(
  'a question during the search for a run is read alone (running: %s)',
  async (isRunning) => {
    const { open, fetch, startAnswer, hold, release } = start()
    if (isRunning) await startAnswer()
    else hold()
    let deliver: (() => void) | undefined
    const slowFetch: typeof fetch = async (url, init) => {
      const response = await fetch(url, init)
      if (`${url}`.endsWith('/stream')) await new Promise<void>((resolve) => (deliver = resolve))
      return response
    }
    const page = open({ fetch: slowFetch })
    const joined = page.join()
    await until(() => deliver !== undefined)
    const asked = page.chat.sendMessage({ text: 'Q2' })
    await until(() => page.text().endsWith('Q2 A2'))
    deliver?.()
    await joined
    expect(page.chat.status).toBe('streaming')
    release()
    await asked
    expect(page.text()).toBe(isRunning ? 'Q1 Q2 A2.' : 'Q2 A2.')
  },
)

test('a join keeps a question that has failed unsaved, and its error, until the page drops it', async () => {
  const { open, fetch } = start()
  await open().chat.sendMessage({ text: 'Q1' })
  const refuse: typeof fetch = async (url, init) =>
    init?.method === 'POST' ? new Response('No credit.', { status: 402 }) : fetch(url, init)
  const page = open({ fetch: refuse })
  await page.chat.sendMessage({ text: 'Q2' })
  await page.join()
  expect([page.text(), page.chat.error?.message]).toEqual(['Q2', 'No credit.'])
  page.chat.messages = []
  await page.join()
  expect(page.text()).toBe('Q1 A1.')
})

test('a join between Stop and its save keeps the partial answer', async () => {
  const { open, hold, saved } = start()
  let lagging: ai.UIMessage[] | undefined
  const page = open({ load: async () => lagging ?? saved() })
  await page.join()
  hold()
  void page.chat.sendMessage({ text: 'Q1' })
  await page.shows('Q1 A1')
  lagging = saved()
  await page.transport.stop()
  await page.join()
  expect(page.text()).toBe('Q1 A1')
  lagging = [{ ...(lagging[0] as ai.UIMessage), parts: [{ type: 'text', text: 'edited' }] }]
  await page.join()
  expect(page.text()).toBe('edited')
})

test("after Stop, a join shows another tab's new answer in place of the stopped one", async () => {
  const { open, hold, saved, release } = start()
  const [page, other] = [open(), open()]
  await page.join()
  hold()
  void page.chat.sendMessage({ text: 'Q1' })
  await page.shows('Q1 A1')
  await page.transport.stop()
  await until(() => textOf(saved()) === 'Q1 A1')
  await other.join()
  void other.chat.sendMessage({ text: 'Q9', messageId: saved()[0]?.id as string })
  await other.shows('Q9 A9')
  const joined = page.join()
  await until(() => page.text().endsWith('A9'))
  expect(page.text()).toBe('Q9 A9')
  release()
  await joined
})

test('a join that replaces another clears the error which that one found outdated', async () => {
  const { open, fetch } = start()
  let searches = 0
  const unreliable: typeof fetch = async (url, init) => {
    if (init?.method === 'POST') return new Response('No credit.', { status: 402 })
    return ++searches === 1 ? new Promise(() => {}) : fetch(url, init)
  }
  const page = open({ fetch: unreliable })
  await page.chat.sendMessage({ text: 'Q1' })
  page.chat.messages = []
  await open().chat.sendMessage({ text: 'Q2' })
  void page.join()
  await until(() => searches === 1)
  await page.join()
  expect([page.text(), page.chat.error]).toEqual(['Q2 A2.', undefined])
})

test("a join's refusal becomes the chat's error, and a failed load is printed", async () => {
  const page = start().open({
    load: async () => ({}),
    fetch: async () => new Response('Log in.', { status: 401 }),
  })
  await page.join()
  expect([page.chat.error?.message, `${printed}`]).toEqual(['Log in.', expect.stringContaining('an array')])
})

test('a slow first load still shows, and closing aborts the loads', async () => {
  const { open, saved } = start()
  await open().chat.sendMessage({ text: 'Q1' })
  const loads: { finish(): void; signal: AbortSignal }[] = []
  const page = open({
    load: (_: string, signal: AbortSignal) =>
      new Promise((resolve) => loads.push({ finish: () => resolve(saved()), signal })),
  })
  const joined = page.join()
  await vi.advanceTimersByTimeAsync(10_000)
  await joined
  loads[0]?.finish()
  await page.shows('Q1 A1.')
  page.transport.close()
  expect(loads[1]?.signal.aborted).toBe(true)
})

test('a join keeps an approval that the page has not sent yet', async () => {
  const { open, payments } = start()
  const { chat, join } = open()
  await chat.sendMessage({ text: 'pay' })
  const id = chat.lastMessage?.parts.find(ai.isToolUIPart)?.approval?.id as string
  await chat.addToolApprovalResponse({ id, approved: true })
  await join()
  await chat.sendMessage()
  expect(payments).toEqual([5])
})

test('a join offers an approval again whose request has failed', async () => {
  const { open } = start()
  const { chat, join } = open()
  await chat.sendMessage({ text: 'pay' })
  const call = () => chat.lastMessage?.parts.find(ai.isToolUIPart)
  await chat.addToolApprovalResponse({ id: call()?.approval?.id as string, approved: true })
  await chat.sendMessage(undefined, { headers: { cookie: 'user=bob' } })
  expect(chat.error).toMatchObject({ status: 401 })
  await join()
  expect(call()?.state).toBe('approval-requested')
})

test('a page that is behind reads a new turn as a new message, although its last has an open call', async () => {
  const { open, hold, saved } = start()
  const other = open()
  await other.chat.sendMessage({ text: 'pay' })
  const stale = saved()
  hold()
  void other.chat.sendMessage({ text: 'Q2' })
  await other.shows('pay pay. Q2 A2')
  const page = open({ load: async () => stale })
  void page.join()
  await until(() => page.text().endsWith('A2'))
  expect(page.text()).toBe('pay pay. A2')
})

test('a join keeps the error of an answer that was lost', async () => {
  const { open, startAnswer, saved } = start()
  const other = await startAnswer()
  const question = saved().slice(0, 1)
  const page = open({ load: async () => question })
  const joined = page.join()
  await page.shows('Q1 A1')
  const shown = page.chat.messages
  await Promise.all([other.transport.stop(), joined])
  page.chat.messages = shown
  await page.join()
  expect([page.text(), page.chat.status]).toEqual(['Q1', 'error'])
})

test('a join clears an error only if it was that of a join, or the chat has moved on', async () => {
  const { open, fetch, startAnswer, release } = start()
  let isLoggedIn = false
  const guarded: typeof fetch = async (url, init) =>
    isLoggedIn ? fetch(url, init) : new Response('', { status: 401 })
  const page = open({ fetch: guarded })
  const statuses: string[] = []
  const join = () => page.join().then(() => statuses.push(page.chat.status))
  await join()
  isLoggedIn = true
  await join()
  const other = await startAnswer()
  const joined = join()
  await page.shows('Q1 A1')
  await Promise.all([other.transport.stop(), joined])
  await join()
  release()
  await other.chat.sendMessage({ text: 'Q2' })
  await join()
  expect(statuses).toEqual(['error', 'ready', 'error', 'error', 'ready'])
})

test('a join after Stop does not read the stopped run', async () => {
  const { open, fetch, hold } = start()
  hold()
  let deliver: (() => void) | undefined
  let posts = 0
  const slowStop: typeof fetch = async (url, init) => {
    if (init?.method === 'POST' && ++posts === 2) await new Promise<void>((resolve) => (deliver = resolve))
    return fetch(url, init)
  }
  const load = vi.fn(async () => [])
  const page = open({ fetch: slowStop, load })
  await page.join()
  load.mockClear()
  void page.chat.sendMessage({ text: 'Q1' })
  await page.shows('Q1 A1')
  void page.transport.stop()
  const joined = page.join()
  await until(() => deliver !== undefined)
  expect(load).not.toHaveBeenCalled()
  deliver?.()
  await joined
  expect(page.chat.status).toBe('ready')
})

test('a join during a response loads nothing, and closing leaves the run alive', async () => {
  const { open, hold, release, saved, signals } = start()
  hold()
  const load = vi.fn(async () => saved())
  const page = open({ load })
  const asked = page.chat.sendMessage({ text: 'Q1' })
  await page.shows('Q1 A1')
  await page.join()
  page.transport.close()
  await asked
  release()
  await until(() => textOf(saved()) === 'Q1 A1.')
  expect([load.mock.calls, signals[0]?.aborted, page.text()]).toEqual([[], false, 'Q1 A1'])
})

test('it passes on the options of resumingFetch', async () => {
  const { open, hold, signals } = start()
  for (const name of ['giveUpMs', 'connectTimeoutMs', 'notFoundGraceMs', 'assumeResumable', 'load'])
    expect(() => open({ [name]: 'soon' })).toThrow(name)
  hold()
  const page = open({ onAbort: 'stop' })
  void page.chat.sendMessage({ text: 'Q1' })
  await page.shows('Q1 A1')
  await page.chat.stop()
  await until(() => signals[0]?.aborted === true)
})

test("beginTurn passes on the options of the SDK's conversion and validation", async () => {
  const validate = (value: unknown) =>
    typeof value === 'string'
      ? { success: true as const, value }
      : { success: false as const, error: new Error('no text') }
  const { open, prompts, saved } = start({
    convertDataPart: ({ data }: { data: string }) => ({ type: 'text', text: `Q${data}` }),
    dataSchemas: { note: ai.jsonSchema({}, { validate }) },
  })
  const [valid, invalid] = [open(), open()]
  await invalid.chat.sendMessage({ parts: [{ type: 'data-note', data: 1 }] })
  expect([invalid.chat.error, saved()]).toMatchObject([{ code: 'http_error', status: 400 }, []])
  await valid.chat.sendMessage({ parts: [{ type: 'data-note', data: '7' }] })
  expect(prompts).toMatchObject([[{ content: [{ text: 'Q7' }] }]])
})

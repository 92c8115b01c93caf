/** What the AI SDK recipe saves while several tabs use one chat. */

import type { UIMessage } from 'ai'
import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { settle, until } from '../support/until.ts'
import { chatServer, textOf } from './chat-recipe.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

const steps = fc.array(
  fc.record({
    tab: fc.constantFrom(0, 1),
    action: fc.constantFrom(
      'ask',
      'ask',
      'pay',
      'pay',
      'start',
      'stop',
      'regenerate',
      'regenerate one',
      'edit',
      'approve',
      'approve',
      'reload',
    ),
    at: fc.nat(9),
  }),
  { maxLength: 14, size: 'max' },
)

const isAnswered = (messages: UIMessage[], at: number) =>
  messages[at + 1]?.role === 'assistant' && textOf(messages[at + 1] as UIMessage) !== ''

test('two tabs lose an answered turn only to an edit or regeneration, and run no tool twice', () =>
  fc.assert(
    fc.asyncProperty(fc.constantFrom(1, 2), steps, async (processes, plan) => {
      const server = chatServer()
      const routes = [undefined, processes === 2 ? server.startProcess() : undefined]
      const tabs = routes.map((route) => server.openTab(route))
      /** Responses that stay in progress until their tab acts again. */
      const inProgress: (Promise<void> | undefined)[] = []
      for (const [number, { tab: index, action, at }] of plan.entries()) {
        const tab = tabs[index] as (typeof tabs)[0]
        const { chat } = tab
        const before = server.saved()
        if (inProgress[index]) {
          await (action === 'stop' ? tab.stop() : server.release())
          await inProgress[index]
          inProgress[index] = undefined
        }
        const questions = chat.messages.filter(({ role }) => role === 'user')
        const picked = questions[at % questions.length]
        const pausing = async (sending: Promise<void>) => {
          let isDone = false
          inProgress[index] = sending.finally(() => (isDone = true))
          await until(
            () =>
              isDone ||
              (chat.status === 'streaming' &&
                chat.lastMessage?.role === 'assistant' &&
                textOf(chat.lastMessage) !== ''),
          )
          if (!/ slow$/.test(textOf(chat.messages.filter(({ role }) => role === 'user').at(-1) as UIMessage)))
            await sending
        }

        /** The question whose response, or whose later turns, may go. */
        let target: UIMessage | undefined
        const text = `Q${number}${action === 'pay' ? ' pay' : action === 'start' ? ' slow' : ''}`
        if (action === 'ask' || action === 'pay' || action === 'start') {
          await pausing(chat.sendMessage({ text }))
          expect(server.saved().map(textOf).at(-2)).toBe(text)
          expect(chat.error).toBeUndefined()
        } else if (action === 'approve') await tab.approve()
        else if (action === 'reload') tabs[index] = server.openTab(routes[index])
        else if (action !== 'stop' && picked) {
          target = action === 'regenerate' ? questions.at(-1) : picked
          const messageId = picked.id
          await pausing(
            action === 'edit'
              ? chat.sendMessage({ text, messageId })
              : chat.regenerate(action === 'regenerate' ? {} : { messageId }),
          )
        }

        const after = server.saved()
        const cut = before.findIndex(({ id }) => id === target?.id)
        for (const [position, { id, role }] of before.entries()) {
          const mayGo =
            cut >= 0 &&
            (action === 'regenerate' ? cut === before.length - 2 && position === cut : position >= cut)
          if (role !== 'user' || !isAnswered(before, position) || mayGo) continue
          const now = after.findIndex((message) => message.id === id)
          const [question, answer] = [position, position + 1].map((at) => textOf(before[at] as UIMessage))
          expect(textOf(after[now] ?? ({ parts: [] } as never))).toBe(question)
          expect(
            textOf(after[now + 1] as UIMessage).startsWith(`${answer}`.replace(/\[approval-.*/, '')),
          ).toBe(true)
        }
        expect(new Set(after.map(({ id }) => id)).size).toBe(after.length)
        expect(after.map(({ role }) => role).join(' ')).not.toContain('assistant assistant')
        expect(new Set(server.payments).size).toBe(server.payments.length)
      }
      server.release()
      await Promise.all(inProgress)
    }),
    runs(60),
  ))

test('tabs that ask at the same time both keep their turns', async () => {
  const { openTab, savedText } = chatServer()
  await Promise.all(['Q1', 'Q2'].map((text) => openTab().chat.sendMessage({ text })))
  expect(['Q1 | A1. | Q2 | A2.', 'Q2 | A2. | Q1 | A1.']).toContain(savedText())
})

test('an approval from a second tab gets a 409 while the tool runs, and afterward', async () => {
  const { openTab, payments, release, savedText } = chatServer()
  await openTab().chat.sendMessage({ text: 'Q1 pay slowly' })
  const [first, during, after] = [openTab(), openTab(), openTab()]
  const approved = first.approve()
  await until(() => payments.length > 0)
  await during.approve()
  release()
  await approved
  await after.approve()
  expect([during.chat.error, after.chat.error]).toMatchObject([{ statusCode: 409 }, { statusCode: 409 }])
  expect([payments.length, savedText()]).toEqual([1, 'Q1 pay slowly | A1.[paid]done.'])
})

describe.each(['the same process', 'another process'])('while a response runs, a tab on %s', (where) => {
  async function startResponse() {
    const server = chatServer()
    const open = () => server.openTab(where === 'another process' ? server.startProcess() : undefined).chat
    const oldTab = open()
    const asked = server.openTab().chat.sendMessage({ text: 'Q1 slow' })
    await until(() => server.paused.length > 0)
    async function finish() {
      server.release()
      await asked
      return server.savedText()
    }
    return { oldTab, newTab: open(), finish }
  }

  test('that has not seen the question keeps its turn', async () => {
    const { oldTab, finish } = await startResponse()
    await oldTab.sendMessage({ text: 'Q2' })
    expect(await finish()).toBe('Q1 slow | A1. | Q2 | A2.')
  })

  test('regenerates it for good', async () => {
    const { newTab, finish } = await startResponse()
    await newTab.regenerate()
    expect(await finish()).toBe("Q1 slow | A1'.")
  })

  test('replaces it by an edit', async () => {
    const { newTab, finish } = await startResponse()
    await newTab.sendMessage({ text: 'Q2', messageId: `${newTab.messages[0]?.id}` })
    expect(await finish()).toBe('Q2 | A2.')
  })

  test('drops it with overwrite', async () => {
    const { oldTab, finish } = await startResponse()
    await oldTab.sendMessage({ text: 'Q2' }, { body: { overwrite: true } })
    expect(await finish()).toBe('Q2 | A2.')
  })
})

test('a chat that is deleted during its first response stays deleted', async () => {
  const { openTab, paused, release, saved, database } = chatServer()
  const asked = openTab().chat.sendMessage({ text: 'Q1 slow' })
  await until(() => paused.length > 0)
  await database.replace([])
  release()
  await asked
  expect(saved()).toEqual([])
})

test('an empty response does not replace its regeneration from another process', async () => {
  const { openTab, startProcess, paused, savedText } = chatServer()
  const tab = openTab()
  void tab.chat.sendMessage({ text: 'Q1 late' })
  await until(() => paused.length > 0 && tab.chat.messages.length === 2)
  await openTab(startProcess()).chat.regenerate()
  await tab.stop()
  await settle(20)
  expect(savedText()).toBe("Q1 late | A1'.")
})

test('a question that was stopped before any text stays, and the model gets no empty response', async () => {
  const { openTab, paused, savedText, promptRoles } = chatServer()
  const tab = openTab()
  void tab.chat.sendMessage({ text: 'Q1 late' })
  await until(() => paused.length > 0 && tab.chat.messages.length === 2)
  await tab.stop()
  await until(() => savedText() === 'Q1 late')
  await tab.chat.sendMessage({ text: 'Q2' })
  expect([savedText(), promptRoles()]).toEqual(['Q1 late | Q2 | A2.', 'user user'])
})

test('an old tab does not restore a response that was regenerated', async () => {
  const { openTab, savedText } = chatServer()
  const { chat } = openTab()
  await chat.sendMessage({ text: 'Q1' })
  await openTab().chat.regenerate()
  await chat.sendMessage({ text: 'Q2' })
  expect(savedText()).toBe('Q1 | A1. | Q2 | A2.')
})

test.each(['Q1', 'Q3'])(
  'a regeneration that names an earlier question asks it as the page has it: %s',
  async (text) => {
    const { openTab, savedText } = chatServer()
    const { chat } = openTab()
    for (const text of ['Q1', 'Q2']) await chat.sendMessage({ text })
    const messageId = `${chat.messages[0]?.id}`
    chat.messages = [{ id: messageId, role: 'user', parts: [{ type: 'text', text }] }]
    await chat.regenerate({ messageId })
    expect(savedText()).toBe(`${text} | ${text.replace('Q', 'A')}.`)
  },
)

test('an old tab cannot approve a call again while its response is regenerated', async () => {
  const { openTab, database, payments } = chatServer()
  const tab = openTab()
  await tab.chat.sendMessage({ text: 'Q1 pay' })
  const old = openTab()
  await tab.approve()
  await database.update('', (saved) => saved.slice(0, 1))
  await old.approve()
  expect([old.chat.error, payments.length]).toMatchObject([{ statusCode: 409 }, 1])
})

test('an old tab does not restore its response to a question that was edited', async () => {
  const { openTab, savedText } = chatServer()
  const { chat } = openTab()
  await chat.sendMessage({ text: 'Q1' })
  await openTab().chat.sendMessage({ text: 'Q2 huge', messageId: `${chat.messages[0]?.id}` })
  await chat.sendMessage({ text: 'Q3' })
  expect(savedText()).not.toContain('A1')
})

test('a regeneration of a turn that another tab has dropped gets a 409', async () => {
  const { openTab, savedText } = chatServer()
  const old = openTab().chat
  for (const text of ['Q1', 'Q2']) await old.sendMessage({ text })
  await openTab().chat.sendMessage({ text: 'Q3', messageId: `${old.messages[0]?.id}` })
  await old.regenerate()
  expect([old.error, savedText()]).toMatchObject([{ statusCode: 409 }, 'Q3 | A3.'])
})

test('a page can delete a question that the model refused, and other messages only with overwrite', async () => {
  const { openTab, savedText } = chatServer()
  const { chat } = openTab()
  for (const text of ['Q1', 'Q2 huge']) await chat.sendMessage({ text })
  await until(() => savedText() === 'Q1 | A1. | Q2 huge')
  chat.messages = []
  await chat.sendMessage({ text: 'Q3' })
  expect(savedText()).toBe('Q1 | A1. | Q3 | A3.')
  await chat.sendMessage({ text: 'Q4' }, { body: { overwrite: true } })
  expect(savedText()).toBe('Q3 | A3. | Q4 | A4.')
})

test('overwrite replaces stored messages that have another format', async () => {
  const { openTab, savedText, database } = chatServer()
  const { chat } = openTab()
  await database.replace([{ id: 'old', role: 'assistant', content: 'text' } as never])
  await chat.sendMessage({ text: 'Q1' }, { body: { overwrite: true } })
  expect(savedText()).toBe('Q1 | A1.')
})

test('the retry of a failed question gets a 409 if another tab has asked since', async () => {
  const { openTab, savedText } = chatServer()
  const { chat } = openTab()
  await chat.sendMessage({ text: 'Q1 huge' })
  await until(() => savedText() === 'Q1 huge')
  await openTab().chat.sendMessage({ text: 'Q2' })
  await chat.sendMessage()
  expect([chat.error, savedText()]).toMatchObject([{ statusCode: 409 }, expect.stringContaining('Q2')])
})

test('a retry gets a 409 if another tab has retried the question, and asked again', async () => {
  const { openTab, savedText } = chatServer()
  const { chat } = openTab()
  await chat.sendMessage({ text: 'Q1' })
  await openTab().chat.sendMessage({ text: 'Q2' })
  chat.messages = chat.messages.slice(0, 1)
  await chat.sendMessage()
  expect([chat.error, savedText()]).toMatchObject([{ statusCode: 409 }, 'Q1 | A1. | Q2 | A2.'])
})

test.each([false, true])('each response is saved (with its own ID: %s)', async (hasOwnIds) => {
  const { openTab, savedText } = chatServer({ hasOwnIds })
  const { chat } = openTab()
  for (const text of ['Q1', 'Q2']) await chat.sendMessage({ text })
  expect(savedText()).toBe('Q1 | A1. | Q2 | A2.')
})

test('the next question restores a response whose save failed', async () => {
  const { openTab, savedText, database } = chatServer()
  const { chat } = openTab()
  database.losesResponse = true
  await chat.sendMessage({ text: 'Q1' })
  expect(savedText()).toBe('Q1 | ')
  await chat.sendMessage({ text: 'Q2' })
  expect(savedText()).toBe('Q1 | A1. | Q2 | A2.')
})

test('the next question restores what followed a tool call', async () => {
  const { openTab, savedText, database } = chatServer()
  const tab = openTab()
  await tab.chat.sendMessage({ text: 'Q1 pay' })
  database.losesResponse = true
  await tab.approve()
  expect(savedText()).toBe('Q1 pay | A1.[approval-responded] | ')
  for (const text of ['Q2', 'Q3']) await tab.chat.sendMessage({ text })
  expect(savedText()).toBe('Q1 pay | A1.[paid]done. |  | Q2 | A2. | Q3 | A3.')
})

test('the chat recovers when the page deletes a first question that the model refused', async () => {
  const { openTab, savedText } = chatServer()
  const { chat } = openTab()
  await chat.sendMessage({ text: 'Q1 huge' })
  await until(() => savedText() === 'Q1 huge')
  chat.messages = []
  for (const text of ['Q2', 'Q3']) await chat.sendMessage({ text })
  expect(savedText()).toBe('Q2 | A2. | Q3 | A3.')
})

test.each([
  [['Q1', 'Q1', 'old'], 'Q1 | A1.'],
  [['Q1', '', 'Q1', 'old'], 'Q1 | A1.'],
  [['Q1', 'first', 'Q1', 'old'], 'Q1 | first | Q1 | A1.'],
  [['Q1', 'first', 'Q2', '', 'Q1', 'old'], 'Q1 | first | Q2 |  | Q1 | A1.'],
])('a saved chat that repeats a question and its ID can be regenerated: %j', async (texts, expected) => {
  const { openTab, savedText, database } = chatServer()
  await database.replace(
    texts.map((text) => ({
      id: `id-${text}`,
      role: text.startsWith('Q') ? 'user' : 'assistant',
      parts: [{ type: 'text', text }],
    })),
  )
  await openTab().chat.regenerate()
  expect(savedText()).toBe(expected)
})

/** What the page of docs/guides/acp.md shows of a request and of a tool's output, and how it takes a prompt. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createPatch } from 'diff'
import { describe, expect, test } from 'vitest'
import { conversationOf, describeGuidePage, eventually, send, statusOf } from './acp-page.ts'
import { PHONE } from './acp-phone.ts'

const file = (word: string, length: number) =>
  Array.from({ length }, (_, line) => `${word}${line}\n`).join('')

describeGuidePage('content', (startPage) => {
  async function play(version: number, script: object) {
    const { cwd, openTab } = await startPage(version)
    await writeFile(join(cwd, 'script.json'), JSON.stringify(script))
    const tab = await openTab()
    await send(tab, 'play')
    return tab
  }

  describe.each([1, 2])('in version %i', (version) => {
    function diff(path: string, oldText: string, newText: string) {
      if (version === 1) return { type: 'diff', path, oldText, newText }
      const text = createPatch(path, oldText, newText).replace(/^.*?(?=@@)/s, `--- ${path}\n+++ ${path}\n`)
      return { type: 'diff', changes: [{ operation: 'modify', path }], patch: { format: 'git_patch', text } }
    }

    test("a subagent's text stays apart from the agent's and the user's, also after a reload", async () => {
      const chunk = (role: string, text: string, from?: string) => ({
        sessionUpdate: `${role}_message_chunk`,
        messageId: role,
        content: { type: 'text', text },
        from,
      })
      const updates = [
        { sessionUpdate: 'subagent_update', sessionId: 'child' },
        chunk('agent', 'Own '),
        chunk('user', 'Search', 'child'),
        chunk('agent', 'Found', 'child'),
        chunk('agent', 'text'),
      ]
      const tab = await play(version, { updates })
      const shown = () =>
        Promise.all(['.user', '.agent', '.subagent'].map((role) => tab.locator(role).allTextContents()))
      await eventually(shown).toEqual([['play'], ['Own text'], ['Found']])
      await tab.reload()
      await eventually(shown).toEqual([['play'], ['Own text'], ['Found']])
    })

    test('a history appears in batches while the response to its load is late', async () => {
      const tab = await play(version, {})
      await statusOf(tab).toContain('Done')
      const history = await conversationOf(tab)
      await tab.routeWebSocket('**/acp', (socket) => {
        let isLoading = false
        socket.connectToServer().onMessage((text) => {
          const { method } = JSON.parse(`${text}`)
          isLoading ||= method === '_resumable_bus/history'
          if (method || !isLoading) socket.send(text)
        })
      })
      await tab.addInitScript('ticks = []; setInterval = (tick) => -ticks.push(tick)')
      await tab.reload()
      await eventually(() => tab.locator('[role=log] > *').allTextContents()).toEqual(history)
      expect(await conversationOf(tab)).toEqual([])
      await tab.evaluate('ticks.forEach((tick) => tick())')
      expect(await conversationOf(tab)).toEqual(history)
    })

    test('a dialog marks only the changed lines, and shows the whole input as text', async () => {
      const long = file('line', 2000)
      const content = [
        diff('/far-apart', long, long.replace('line5\n', '<b>\n').replace('line1990\n', '++ two\n')),
        diff('/crlf', file('x', 50).replaceAll('\n', '\r\n'), file('x', 50).replace('x25', 'y')),
      ]
      const tab = await play(version, { toolCall: { content, rawInput: { command: file('step', 60) } } })
      const dialog = tab.getByRole('dialog')
      expect(await dialog.textContent()).toMatch(/step59\n.*far-apart.*crlf.*endings change from CRLF to LF/s)
      expect(await dialog.locator('.removed').allTextContents()).toEqual([
        '-line5\n',
        '-line1990\n',
        '-x25\n',
      ])
      expect(await dialog.locator('.added').allTextContents()).toEqual(['+<b>\n', '+++ two\n', '+y\n'])
      expect(await dialog.textContent()).not.toContain('line1000')
      const hidden = (boxes: Element[]) =>
        boxes.filter((box) => box.scrollHeight > box.clientHeight + 1).length
      expect(await dialog.locator('pre, div').evaluateAll(hidden)).toBe(0)

      const title = dialog.locator('strong')
      const isInView = async () => ((await title.boundingBox())?.y ?? -1) >= 0
      expect(await isInView()).toBe(false)
      await tab.getByRole('button', { name: 'Show' }).click()
      await eventually(isInView).toBe(true)
    })

    test("all of a call's paths are just above the buttons, once each", async () => {
      const moved = { type: 'diff', changes: [{ operation: 'move', oldPath: '/old', path: '/new' }] }
      const content = [
        diff('/app.tsx', '', file('line', 60)),
        diff('/unlisted', 'a\n', 'b\n'),
        ...(version === 2 ? [moved] : []),
      ]
      const locations = [{ path: '/app.ts' }, { path: '/app.tsx' }]
      const tab = await play(version, { toolCall: { content, locations } })
      expect(await tab.locator('[role=dialog] > :has(+ button)').first().textContent()).toBe(
        `/app.ts\n/app.tsx\n/unlisted${version === 2 ? '\n/old\n/new' : ''}`,
      )
    })

    test("a tap on a call shows its terminal's output without colors, also after a reload", async () => {
      const call = { toolCallId: 'call', title: 'Test', content: [{ type: 'terminal', terminalId: 't' }] }
      const parts = ['\x1b[3', '2m<u>✓', '\x1b(B\x1b[m done']
      const bytes = Buffer.from(parts.join(''))
      const base64 = (start: number, end?: number) => bytes.subarray(start, end).toString('base64')
      const inCodexExtension = parts.map((data) => ({
        sessionUpdate: 'tool_call_update',
        toolCallId: 'call',
        _meta: { terminal_output_delta: { terminal_id: 't', data } },
      }))
      const inTerminal = [
        { sessionUpdate: 'terminal_update', terminalId: 't', output: { data: btoa('replaced') } },
        { sessionUpdate: 'terminal_update', terminalId: 't', output: { data: base64(0, 9) } },
        { sessionUpdate: 'terminal_output_chunk', terminalId: 't', data: base64(9) },
      ]
      const updates = [
        { sessionUpdate: version === 1 ? 'tool_call' : 'tool_call_update', ...call },
        ...(version === 1 ? inCodexExtension : inTerminal),
      ]
      const tab = await play(version, { updates })
      for (const _ of ['live', 'reloaded']) {
        await statusOf(tab).toBe('Done.')
        await tab.getByText('Test').click()
        await eventually(() => tab.locator('.tool pre').textContent()).toBe('<u>✓ done')
        await tab.reload()
      }
    })
  })

  test("in version 1, it shows Codex's deletion of a file, and the output of its commands that only read", async () => {
    const content = [{ type: 'diff', path: '/gone', oldText: 'a\n', newText: '', _meta: { kind: 'delete' } }]
    const _meta = { terminal_output_delta: { terminal_id: 'read', data: 'the text' } }
    const updates = [
      { sessionUpdate: 'tool_call', toolCallId: 'read', title: 'Read', rawOutput: { exit_code: 0 }, _meta },
    ]
    const tab = await play(1, { toolCall: { content }, updates })
    expect(await tab.getByRole('dialog').textContent()).toContain('delete /gone')
    await tab.getByRole('button', { name: 'Allow' }).click()
    await tab.getByText('Read').click()
    await eventually(() => tab.locator('.tool pre').textContent()).toBe('the text')
  })

  test('a diff notes a change of the last newline, but no missing newline in deleted text', async () => {
    const note = '\\ No newline at end of file\n'
    const edits = [
      ['a', '', '-a\n'],
      ['a\nb', 'a\n', ' a\n-b\n'],
      ['a\n', 'a', `-a\n+a\n${note}`],
      ['a', 'a\n', `-a\n${note}+a\n`],
    ]
    const content = edits.map(([oldText, newText]) => ({ type: 'diff', path: '/file', oldText, newText }))
    const tab = await play(1, { toolCall: { content } })
    await eventually(() => tab.locator('.diff').allTextContents()).toEqual(edits.map(([, , shown]) => shown))
  })

  test('an open call follows its output, without rendering each chunk', async () => {
    const call = { sessionUpdate: 'tool_call_update', toolCallId: 'call' }
    const chunk = { sessionUpdate: 'terminal_output_chunk', terminalId: 't', data: btoa('line\n') }
    const content = [{ type: 'terminal', terminalId: 't' }]
    const tab = await play(2, { toolCall: { content }, updates: [call, ...Array(1000).fill(chunk)] })
    await tab.locator('.tool summary').click()
    await tab.getByText('No output.').waitFor()
    await tab.evaluate(
      "window.renders = 0; document.querySelector('.tool').addEventListener('toggle', () => renders++)",
    )
    await tab.getByRole('button', { name: 'Allow' }).click()
    await eventually(() => tab.locator('.tool > div').textContent()).toBe('line\n'.repeat(1000))
    expect(await tab.evaluate('renders')).toBeLessThan(500)
  })

  test('a dialog shows both texts if they differ too much to compare', async () => {
    const [oldText, newText] = [`same\n${file('old', 600)}`, `same\n${file('new', 600)}`]
    const tab = await play(1, { toolCall: { content: [{ type: 'diff', path: '/all', oldText, newText }] } })
    await eventually(() => tab.locator('.removed, .added').allTextContents()).toEqual([
      oldText.replace(/^(?=.)/gm, '-'),
      newText.replace(/^(?=.)/gm, '+'),
    ])
  })

  test('on a touch screen, Enter starts a new line, and sending clears the input at once', async () => {
    const tab = await (await startPage(1, { device: PHONE })).openTab()
    const prompt = tab.getByLabel('Prompt')
    await tab.getByLabel('Mode').waitFor()
    await prompt.pressSequentially('Please\nsay endless')
    await tab.getByRole('button', { name: 'Send' }).tap()
    await eventually(() => conversationOf(tab)).toEqual(['Please\nsay endless', 'endless1'])
    expect(await prompt.inputValue()).toBe('')
  })
})

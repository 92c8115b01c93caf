/*
 * An agent for both protocol versions that follows the prompts of test/agents/model.ts. It stores its sessions, but not their modes.
 * The prompt `play` requests a permission for the `toolCall` of `script.json`, if there is one, and then sends its `updates`.
 * It first waits at the script's `gate`. The `earlier` updates precede the request, and an `error` fails the turn.
 * An update with `from` belongs to that subagent.
 * Files in its folder make it fail: `keyless`, `locked`, and `lacks-load` or the like for any method.
 * With `acknowledges-late`, a version 2 prompt stays pending during its turn, as a queued follow-up does during the previous one.
 */

import { randomUUID } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'

const OPTIONS = [
  { optionId: 'yes', name: 'Allow', kind: 'allow_once' },
  { optionId: 'no', name: 'Reject', kind: 'reject_once' },
]
const sessions = new Map()
const onResponse = new Map()
let isV2 = false

mkdirSync('sessions', { recursive: true })
const fileOf = (sessionId) => join('sessions', sessionId)
const read = (sessionId) => readFileSync(fileOf(sessionId), 'utf8').trim().split('\n').map(JSON.parse)
const send = (message) => console.log(JSON.stringify({ jsonrpc: '2.0', ...message }))
const notify = ({ sessionId }, { from = sessionId, ...update }) =>
  send({ method: 'session/update', params: { sessionId: from, update } })
const textBlock = (text) => ({ type: 'text', text })

function record(session, update) {
  appendFileSync(fileOf(session.sessionId), `${JSON.stringify(update)}\n`)
  notify(session, update)
}

const say = (session, role, text) =>
  record(session, {
    sessionUpdate: `${role}_message_chunk`,
    messageId: randomUUID(),
    content: textBlock(text),
  })

function settings({ mode }) {
  const options = ['auto', 'default'].map((name) => ({ [isV2 ? 'value' : 'id']: name, name }))
  if (!isV2) return { modes: { currentModeId: mode, availableModes: options } }
  return { configOptions: [{ configId: 'mode', name: 'Mode', type: 'select', currentValue: mode, options }] }
}

/** Resolves with the chosen option, or with undefined if the request is canceled. */
function ask({ sessionId }, toolCall) {
  const about = isV2 ? { title: toolCall.title, subject: { type: 'tool_call', toolCall } } : { toolCall }
  const id = randomUUID()
  send({ id, method: 'session/request_permission', params: { sessionId, ...about, options: OPTIONS } })
  return new Promise((resolve) => onResponse.set(id, ({ outcome }) => resolve(outcome.optionId)))
}

/** As with Qwen, only the permission request says what the call does. Resolves with false if it is canceled. */
async function useTool(session, tool, name) {
  const [toolCallId, file] = [randomUUID(), `${name}.txt`]
  const [title, path] = [`${tool} ${file}`, join(session.cwd, file)]
  const newText = tool === 'edit' ? `<i>${name}</i>\n` : `<b>${name}</b>\n`
  const details = {
    write: () => ({ rawInput: { file, content: newText } }),
    edit: () => ({ content: [{ type: 'diff', path, oldText: readFileSync(path, 'utf8'), newText }] }),
  }[tool]?.() ?? { rawInput: { command: title } }
  record(session, { sessionUpdate: isV2 ? 'tool_call_update' : 'tool_call', toolCallId, title: 'Tool' })
  const choice = session.mode === 'auto' ? 'yes' : await ask(session, { toolCallId, title, ...details })
  if (choice === 'yes') writeFileSync(path, newText)
  const output = { type: 'content', content: textBlock(`\x1b[32mmade\n<u>${name}</u>\x1b[0m`) }
  record(session, {
    sessionUpdate: 'tool_call_update',
    toolCallId,
    status: choice === 'yes' ? 'completed' : 'failed',
    ...(tool === 'run' && { content: [output] }),
  })
  return choice !== undefined
}

async function runTurn(session, text) {
  if (text === 'exit') process.exit(1)
  const { sessionId, cwd } = session
  // As with real agents, a session is stored at its first prompt.
  if (!existsSync(fileOf(sessionId)))
    writeFileSync(fileOf(sessionId), `${JSON.stringify({ cwd, title: text })}\n`)
  say(session, 'user', text)
  if (text === 'play') {
    const {
      gate,
      earlier = [],
      toolCall,
      updates = [],
      error,
    } = JSON.parse(readFileSync('script.json', 'utf8'))
    if (gate) await fetch(gate)
    for (const update of earlier) record(session, update)
    // The second request tells the test that the agent has sent all it can.
    if (gate) setImmediate(() => fetch(gate).catch(() => {}))
    if (toolCall) await ask(session, { toolCallId: 'call', title: 'Play', ...toolCall })
    for (const update of updates) record(session, update)
    if (error) throw new Error(error)
    return { stopReason: 'end_turn' }
  }
  const [, tool, name] = /(?:(\w+) )?say (\S+)/.exec(text)
  if (tool && !(await useTool(session, tool, name))) return { stopReason: 'cancelled' }
  say(session, 'agent', name === 'endless' ? 'endless1' : `${name}1 ${name}2 ${name}3`)
  return name === 'endless' ? new Promise(() => {}) : { stopReason: 'end_turn' }
}

/** As with Claude, the session works in whatever folder the request names. */
function begin(sessionId, cwd) {
  const session = { mode: 'auto', ...sessions.get(sessionId), sessionId, cwd }
  sessions.set(sessionId, session)
  return settings(session)
}

function open({ sessionId, cwd }, replays) {
  if (existsSync('locked')) throw new Error('locked')
  if (!existsSync(fileOf(sessionId))) throw Object.assign(new Error('Resource not found'), { code: -32002 })
  if (replays) for (const update of read(sessionId).slice(1)) notify({ sessionId }, update)
  return begin(sessionId, cwd)
}

const setMode = (sessionId, mode) => settings(Object.assign(sessions.get(sessionId), { mode }))

const methods = {
  initialize({ protocolVersion }) {
    if (existsSync('keyless')) throw new Error('no API key')
    isV2 = protocolVersion === 2
    const agentCapabilities = {
      loadSession: !existsSync('lacks-load'),
      sessionCapabilities: { list: {}, ...(existsSync('lacks-load') && { resume: {} }) },
    }
    if (!isV2) return { protocolVersion, agentCapabilities }
    return { protocolVersion, info: { name: 'scripted', version: '1' }, capabilities: { session: {} } }
  },
  'session/new'({ cwd }) {
    if (!existsSync(cwd)) throw new Error('spawn failed')
    const sessionId = randomUUID()
    return { sessionId, ...begin(sessionId, cwd) }
  },
  /** One session on each page. The sessions in a folder `local` are listed only for that `cwd`, as with Qwen. */
  'session/list'({ cwd, cursor = '0' }) {
    const stored = readdirSync('sessions').map((sessionId) => ({ sessionId, ...read(sessionId)[0] }))
    const all = stored.filter((session) => (cwd ? session.cwd === cwd : !session.cwd.endsWith('local')))
    const next = Number(cursor) + 1
    return { sessions: all.slice(next - 1, next), ...(next < all.length && { nextCursor: `${next}` }) }
  },
  'session/load': (params) => open(params, true),
  'session/resume': (params) => open(params, params.replayFrom),
  'session/set_mode': ({ sessionId, modeId }) => void setMode(sessionId, modeId),
  'session/set_config_option': ({ sessionId, value }) => setMode(sessionId, value),
  'session/prompt'({ sessionId, prompt: [{ text }] }) {
    const session = sessions.get(sessionId)
    if (!isV2) return runTurn(session, text)
    notify(session, { sessionUpdate: 'state_update', state: 'running' })
    const turn = runTurn(session, text).then((end) =>
      notify(session, { sessionUpdate: 'state_update', state: 'idle', ...end }),
    )
    const result = { messageId: randomUUID() }
    return existsSync('acknowledges-late') ? turn.then(() => result) : result
  },
}

createInterface(process.stdin).on('line', async (line) => {
  const { id, method, params, result } = JSON.parse(line)
  if (!method) return onResponse.get(id)(result)
  if (id === undefined) return
  try {
    if (existsSync(`lacks-${method.split('/')[1]}`))
      throw Object.assign(new Error('Method not found'), { code: -32601 })
    send({ id, result: (await methods[method]?.(params)) ?? {} })
  } catch ({ code, message }) {
    send({ id, error: { code: Number.isInteger(code) ? code : -32603, message } })
  }
})

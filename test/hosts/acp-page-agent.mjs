/* An agent for both protocol versions that follows the prompts of test/agents/model.ts. It stores its one session, but not the mode. */

import { randomUUID } from 'node:crypto'
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'

const sessionId = 'only'
const OPTIONS = [
  { optionId: 'yes', name: 'Allow', kind: 'allow_once' },
  { optionId: 'no', name: 'Reject', kind: 'reject_once' },
]
let isV2 = false
let mode = 'auto'
let onResponse

const send = (message) => console.log(JSON.stringify({ jsonrpc: '2.0', ...message }))
const notify = (update) => send({ method: 'session/update', params: { sessionId, update } })

function record(update) {
  appendFileSync('history', `${JSON.stringify(update)}\n`)
  notify(update)
}

const say = (role, text) =>
  record({ sessionUpdate: `${role}_message_chunk`, messageId: randomUUID(), content: { type: 'text', text } })

function settings(next = mode) {
  mode = next
  const options = ['auto', 'default'].map((name) => ({ [isV2 ? 'value' : 'id']: name, name }))
  if (!isV2) return { modes: { currentModeId: mode, availableModes: options } }
  return { configOptions: [{ configId: 'mode', name: 'Mode', type: 'select', currentValue: mode, options }] }
}

/** As with Qwen, only the permission request says what the call does. Resolves with false if it is canceled. */
async function useTool(tool, name) {
  const [toolCallId, file, content] = [randomUUID(), `${name}.txt`, `<b>${name}</b>`]
  const title = `${tool} ${file}`
  const toolCall = { toolCallId, title, rawInput: tool === 'touch' ? { command: title } : { file, content } }
  record({ sessionUpdate: isV2 ? 'tool_call_update' : 'tool_call', toolCallId, title: 'Tool' })
  const about = isV2 ? { title, subject: { type: 'tool_call', toolCall } } : { toolCall }
  const { optionId } = await new Promise((resolve) => {
    if (mode === 'auto') return resolve({ optionId: 'yes' })
    onResponse = ({ outcome }) => resolve(outcome)
    send({
      id: toolCallId,
      method: 'session/request_permission',
      params: { sessionId, ...about, options: OPTIONS },
    })
  })
  if (optionId === 'yes') writeFileSync(file, content)
  record({
    sessionUpdate: 'tool_call_update',
    toolCallId,
    status: optionId === 'yes' ? 'completed' : 'failed',
  })
  return optionId !== undefined
}

async function runTurn(text) {
  if (text === 'exit') process.exit(1)
  const [, tool, name] = /(?:(\w+) )?say (\S+)/.exec(text)
  say('user', text)
  if (tool && !(await useTool(tool, name))) return { stopReason: 'cancelled' }
  say('agent', name === 'endless' ? 'endless1' : `${name}1 ${name}2 ${name}3`)
  return name === 'endless' ? new Promise(() => {}) : { stopReason: 'end_turn' }
}

function open({ replayFrom }) {
  if (existsSync('locked')) throw new Error('locked')
  const history = (!isV2 || replayFrom) && existsSync('history') ? readFileSync('history', 'utf8') : ''
  for (const line of history.split('\n').slice(0, -1)) notify(JSON.parse(line))
  return settings()
}

const methods = {
  initialize({ protocolVersion }) {
    if (existsSync('keyless')) throw new Error('no API key')
    isV2 = protocolVersion === 2
    if (!isV2) return { protocolVersion, agentCapabilities: { loadSession: true } }
    return { protocolVersion, info: { name: 'scripted', version: '1' }, capabilities: { session: {} } }
  },
  'session/new': () => ({ sessionId, ...settings() }),
  'session/load': open,
  'session/resume': open,
  'session/set_mode': ({ modeId }) => void settings(modeId),
  'session/set_config_option': ({ value }) => settings(value),
  'session/prompt'({ prompt: [{ text }] }) {
    if (!isV2) return runTurn(text)
    notify({ sessionUpdate: 'state_update', state: 'running' })
    void runTurn(text).then((end) => notify({ sessionUpdate: 'state_update', state: 'idle', ...end }))
    return { messageId: randomUUID() }
  },
}

createInterface(process.stdin).on('line', async (line) => {
  const { id, method, params, result } = JSON.parse(line)
  if (!method) return onResponse(result)
  try {
    if (id !== undefined) send({ id, result: (await methods[method]?.(params)) ?? {} })
  } catch ({ message }) {
    send({ id, error: { code: -32603, message } })
  }
})

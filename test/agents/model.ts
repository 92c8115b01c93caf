/*
 * A mock model on the loopback interface, with the streaming APIs of OpenAI (Chat Completions and Responses), Gemini and Anthropic.
 *
 * The prompt is its script. For `say cat 20` it streams `cat1 cat2 … cat20`. For `touch say cat 20` it first calls the agent's
 * shell tool to create `cat.txt`, which needs a permission. In place of `touch`, `run` also prints colored text, `write` creates the
 * file with the agent's file tool, and `edit` changes a file that `write` has created. `delegate` passes the script, with `write`, to a subagent.
 */

import { EventEmitter, once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { json } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { close, listen } from './loopback.ts'

// biome-ignore lint/suspicious/noExplicitAny: the mock reads only a few fields of four APIs.
type Json = any

interface Turn {
  /** The last user message. */
  readonly text: string
  /** How many tool results follow that message. */
  readonly results: number
  /** The names of the agent's tools. */
  readonly tools: readonly string[]
}

interface Api {
  readonly path: RegExp
  /** The names that agents give their shell tool. */
  readonly shells: RegExp
  read(body: Json): Turn
  /** The response to a non-streaming request, such as for a session title. */
  whole(body: Json): Json
  begin(send: Send, id: string): void
  word(send: Send, id: string, word: string): void
  call(send: Send, id: string, tool: string, input: Json, escalates: boolean): void
  end(send: Send, id: string, text: string, hasCalled: boolean): void
}

interface ToolCall {
  readonly tool: string
  readonly input: Json
}

/** Sends a server-sent event. `name` is its `event` field, which only some APIs use. */
type Send = (data: Json, name?: string) => void

const textOf = (content: Json): string =>
  typeof content === 'string' ? content : (content ?? []).map((part: Json) => part.text ?? '').join('\n')

function lastTurn(messages: Json[], isResult: (message: Json) => boolean, textIn: (message: Json) => string) {
  const at = messages.map((message) => message.role === 'user' && !isResult(message)).lastIndexOf(true)
  return { text: textIn(messages[at] ?? {}), results: messages.slice(at + 1).filter(isResult).length }
}

const USAGE = { prompt_tokens: 9, completion_tokens: 9, total_tokens: 18 }
const chatChunk = (id: string, delta: Json, finish_reason: string | null = null) => ({
  id,
  object: 'chat.completion.chunk',
  created: 1,
  model: 'small',
  choices: [{ index: 0, delta, finish_reason }],
})

const openAiChat: Api = {
  path: /\/chat\/completions$/,
  shells: /^(run_shell_command|bash)$/,
  read: ({ messages, tools }) => ({
    ...lastTurn(
      messages,
      ({ role }) => role === 'tool',
      ({ content }) => textOf(content),
    ),
    tools: (tools ?? []).map((tool: Json) => tool.function.name),
  }),
  whole: () => ({
    ...chatChunk('title', {}),
    object: 'chat.completion',
    usage: USAGE,
    choices: [{ index: 0, finish_reason: 'stop', message: { role: 'assistant', content: 'A title' } }],
  }),
  begin: (send, id) => send(chatChunk(id, { role: 'assistant', content: '' })),
  word: (send, id, content) => send(chatChunk(id, { content })),
  call: (send, id, name, input) => {
    const args = JSON.stringify({ ...input, ...(input.command && { is_background: false }) })
    const call = { index: 0, id: `call-${id}`, type: 'function', function: { name, arguments: args } }
    send(chatChunk(id, { tool_calls: [call] }))
  },
  end: (send, id, _, hasCalled) => {
    send({ ...chatChunk(id, {}, hasCalled ? 'tool_calls' : 'stop'), usage: USAGE })
    send('[DONE]')
  },
}

const isGeminiResult = ({ parts }: Json) => (parts ?? []).some((part: Json) => part.functionResponse)
const geminiChunk = (parts: Json[], finishReason?: string) => ({
  candidates: [{ index: 0, content: { role: 'model', parts }, ...(finishReason && { finishReason }) }],
  usageMetadata: { promptTokenCount: 9, candidatesTokenCount: 9, totalTokenCount: 18 },
  modelVersion: 'small',
})

const gemini: Api = {
  path: /:streamGenerateContent$/,
  shells: /^run_shell_command$/,
  read: ({ contents, tools }) => ({
    ...lastTurn(contents, isGeminiResult, ({ parts }) => textOf(parts)),
    tools: (tools ?? [])
      .flatMap((tool: Json) => tool.functionDeclarations ?? [])
      .map(({ name }: Json) => name),
  }),
  whole: () => geminiChunk([{ text: 'ok' }], 'STOP'),
  begin: () => {},
  word: (send, _, text) => send(geminiChunk([{ text }])),
  call: (send, _, name, args) => send(geminiChunk([{ functionCall: { name, args } }])),
  end: (send) => send(geminiChunk([{ text: '' }], 'STOP')),
}

/** After a cancel, Claude sends the tool's result and the next prompt in one message. */
const isAnthropicResult = ({ content }: Json) =>
  Array.isArray(content) &&
  content.some(({ type }: Json) => type === 'tool_result') &&
  !SCRIPT.test(textOf(content))

const anthropicMessage = (id: string, content: Json[] = [], stop_reason: string | null = null) => ({
  id,
  type: 'message',
  role: 'assistant',
  model: 'small',
  content,
  stop_reason,
  stop_sequence: null,
  usage: { input_tokens: 9, output_tokens: 9 },
})

const anthropic: Api = {
  path: /\/messages$/,
  shells: /^Bash$/,
  read: ({ messages, tools }) => ({
    ...lastTurn(messages, isAnthropicResult, ({ content }) => textOf(content)),
    tools: (tools ?? []).map(({ name }: Json) => name),
  }),
  whole: () => anthropicMessage('title', [{ type: 'text', text: 'ok' }], 'end_turn'),
  begin: (send, id) => {
    send({ type: 'message_start', message: anthropicMessage(id) }, 'message_start')
    send(
      { type: 'content_block_start', index: 0, content_block: { type: 'text', text: '' } },
      'content_block_start',
    )
  },
  word: (send, _, text) =>
    send(
      { type: 'content_block_delta', index: 0, delta: { type: 'text_delta', text } },
      'content_block_delta',
    ),
  call: (send, id, name, input) => {
    const call = { type: 'tool_use', id: `call-${id}`, name, input: {} }
    const delta = { type: 'input_json_delta', partial_json: JSON.stringify(input) }
    send({ type: 'content_block_stop', index: 0 }, 'content_block_stop')
    send({ type: 'content_block_start', index: 1, content_block: call }, 'content_block_start')
    send({ type: 'content_block_delta', index: 1, delta }, 'content_block_delta')
  },
  end: (send, _, __, hasCalled) => {
    send({ type: 'content_block_stop', index: hasCalled ? 1 : 0 }, 'content_block_stop')
    const delta = { stop_reason: hasCalled ? 'tool_use' : 'end_turn', stop_sequence: null }
    send({ type: 'message_delta', delta, usage: { output_tokens: 9 } }, 'message_delta')
    send({ type: 'message_stop' }, 'message_stop')
  },
}

const responsesMessage = (id: string, status: string, text?: string) => ({
  type: 'message',
  id: `message-${id}`,
  role: 'assistant',
  status,
  content: text === undefined ? [] : [{ type: 'output_text', text, annotations: [] }],
})

const openAiResponses: Api = {
  path: /\/responses$/,
  shells: /^(shell_command|exec_command)$/,
  read: ({ input, tools }) => ({
    ...lastTurn(
      input,
      ({ type }) => /_output$/.test(type),
      // The text of Codex's `/goal` is in an earlier item.
      ({ content }) =>
        (input.find(({ name }: Json) => name === 'goal_objective')?.output ?? '') + textOf(content),
    ),
    tools: (tools ?? []).map(({ name }: Json) => name),
  }),
  whole: () => ({ output: [responsesMessage('title', 'completed', 'ok')] }),
  begin: (send, id) => {
    const response = { id, object: 'response', status: 'in_progress', output: [] }
    send({ type: 'response.created', response }, 'response.created')
    const item = responsesMessage(id, 'in_progress')
    send({ type: 'response.output_item.added', output_index: 0, item }, 'response.output_item.added')
  },
  word: (send, id, delta) => {
    const position = { item_id: `message-${id}`, output_index: 0, content_index: 0 }
    send({ type: 'response.output_text.delta', ...position, delta }, 'response.output_text.delta')
  },
  call: (send, id, name, { command, ...rest }, escalates) => {
    const escalation = escalates && { sandbox_permissions: 'require_escalated', justification: 'Needed' }
    const input = name === 'exec_command' ? { cmd: command } : { command }
    const args = JSON.stringify(command ? { ...input, ...escalation } : rest)
    const call = { name, arguments: args, ...(!command && { namespace: 'multi_agent_v1' }) }
    const item = { type: 'function_call', id: `item-${id}`, call_id: `call-${id}`, ...call }
    send({ type: 'response.output_item.done', output_index: 1, item }, 'response.output_item.done')
  },
  end: (send, id, text) => {
    const item = responsesMessage(id, 'completed', text)
    send({ type: 'response.output_item.done', output_index: 0, item }, 'response.output_item.done')
    const usage = { input_tokens: 9, output_tokens: 9, total_tokens: 18 }
    const response = { id, object: 'response', status: 'completed', output: [item], usage }
    send({ type: 'response.completed', response }, 'response.completed')
  },
}

const APIS = [openAiChat, gemini, anthropic, openAiResponses]

/** The last script in a message. Agents add text of their own to the prompt. */
const SCRIPT = /(?:(touch|run|write|edit|delegate) )?say ([a-z]+) (\d+)(?![\s\S]*say [a-z]+ \d+)/

/** The calls that start a subagent: of Claude, Gemini, Qwen, whose tool must be looked up first, or Codex. */
function delegation(prompt: string, tools: readonly string[]): ToolCall[] {
  const task = {
    description: 'Look into it',
    prompt,
    subagent_type: 'general-purpose',
    run_in_background: false,
  }
  if (tools.includes('Agent')) return [{ tool: 'Agent', input: task }]
  if (tools.includes('invoke_agent'))
    return [{ tool: 'invoke_agent', input: { agent_name: 'generalist', prompt } }]
  if (!tools.includes('tool_call')) return [{ tool: 'spawn_agent', input: { message: prompt } }]
  return [
    { tool: 'tool_search', input: { query: 'select:agent' } },
    { tool: 'tool_call', input: { name: 'agent', arguments: task } },
  ]
}

/** The tool call for a script's first word. Codex has no file tools, and recognizes a patch in a command. */
function toolCall(action: string, name: string, cwd: string, tools: readonly string[], shell: string) {
  const [file_path, before, after] = [`${cwd}/${name}.txt`, `<b>${name}</b>`, `<i>${name}</i>`]
  const command = (command: string) => ({ tool: shell, input: { command, description: 'Make a file' } })
  const patch = (body: string) => command(`apply_patch <<'EOF'\n*** Begin Patch\n${body}\n*** End Patch\nEOF`)
  if (action === 'touch') return command(`touch ${name}.txt`)
  if (action === 'run')
    return command(`touch ${name}.txt && printf '\\033[32m%s\\033[0m\\n' made '<u>${name}</u>'`)
  if (action === 'write') {
    const tool = tools.find((each) => /^(Write|write_file)$/.test(each))
    return tool
      ? { tool, input: { file_path, content: `${before}\n` } }
      : patch(`*** Add File: ${name}.txt\n+${before}`)
  }
  const tool = tools.find((each) => /^(Edit|edit|replace)$/.test(each))
  const input = {
    file_path,
    old_string: before,
    new_string: after,
    ...(tool === 'replace' && { instruction: 'Italic' }),
  }
  return tool ? { tool, input } : patch(`*** Update File: ${name}.txt\n@@\n-${before}\n+${after}`)
}

/** The text that the model streams for `say <name> <count>`. */
export const words = (name: string, count: number): string =>
  Array.from({ length: count }, (_, n) => `${name}${n + 1}`).join(' ')

export class MockModel {
  readonly #server = createServer((req, res) => {
    this.#respond(req, res).catch(() => res.destroy())
  })
  /** How many words of each name may be streamed. */
  readonly #holds = new Map<string, number>()
  readonly #events = new EventEmitter()
  #requests = 0
  url = ''
  /** The folder for the file tools, which take absolute paths. */
  cwd = ''
  /** Whether a command asks to leave Codex's sandbox, which Codex rejects in a mode without one. */
  escalates = true
  /** The JSON body of the last request for a turn, rather than for a title or a summary. */
  lastRequest = ''
  /** The names of the `write` scripts for which the agent has returned a result, whether or not it wrote the file. */
  readonly attemptedWrites = new Set<string>()

  static async start(): Promise<MockModel> {
    const model = new MockModel()
    model.url = `http://127.0.0.1:${await listen(model.#server)}`
    return model
  }

  /** Holds the turn `say <name> …` after `count` words. Call it again to move the hold forward. */
  hold(name: string, count: number): void {
    this.#holds.set(name, count)
    this.#events.emit('hold')
  }

  release(name: string): void {
    this.hold(name, Infinity)
  }

  close(): Promise<void> {
    return close(this.#server)
  }

  async #respond(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const { pathname } = new URL(req.url ?? '', this.url)
    const body = req.method === 'POST' ? ((await json(req)) as Json) : {}
    const api = APIS.find(({ path }) => path.test(pathname))
    if (api && (api === gemini || body.stream === true)) {
      const turn = api.read(body)
      if (turn.tools.some((tool) => api.shells.test(tool))) this.lastRequest = JSON.stringify(body)
      return this.#stream(api, turn, res)
    }
    const whole =
      api?.whole(body) ?? (pathname.endsWith(':generateContent') ? gemini.whole(body) : { data: [] })
    res.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(whole))
  }

  async #stream(api: Api, turn: Turn, res: ServerResponse): Promise<void> {
    const id = `${++this.#requests}`
    const shell = turn.tools.find((tool) => api.shells.test(tool))
    // A request without a shell tool is for a title or a summary, and may quote the prompt.
    const [, action, name = 'ok', count = 1] = (shell && SCRIPT.exec(turn.text)) || []
    const calls =
      action === 'delegate'
        ? delegation(`write say ${name} 1`, turn.tools)
        : [action && shell ? toolCall(action, name, this.cwd, turn.tools, shell) : undefined]
    const call = calls[turn.results]
    if (action === 'write' && !call) this.attemptedWrites.add(name)
    const send: Send = (data, event) => {
      const text = typeof data === 'string' ? data : JSON.stringify(data)
      res.write(`${event ? `event: ${event}\n` : ''}data: ${text}\n\n`)
    }
    res.writeHead(200, { 'content-type': 'text/event-stream' })
    api.begin(send, id)
    if (call) {
      api.call(send, id, call.tool, call.input, this.escalates)
    } else {
      for (let n = 1; n <= Number(count) && !res.destroyed; n++) {
        while (n > (this.#holds.get(name) ?? Infinity)) await once(this.#events, 'hold')
        api.word(send, id, `${n > 1 ? ' ' : ''}${name}${n}`)
        await setImmediate()
      }
    }
    api.end(send, id, call ? '' : words(name, Number(count)), call !== undefined)
    res.end()
  }
}

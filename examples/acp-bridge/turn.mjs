/**
 * What the example agent does in a turn. It has no model: it thinks aloud, asks for permission to count the lines in its folder,
 * counts them, and responds word by word. That takes about ten seconds; `AGENT_PACE_MS` sets the pause between two words.
 */
import { readdir, readFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'

const PACE_MS = Number(process.env.AGENT_PACE_MS || 100)
/** Counts no more files than this, since a home directory is large. */
const MAX_FILES = 2000
const TEXT_FILE = /\.(ts|js|mjs|cjs|css|html|md|json)$/
const OPTIONS = [
  { optionId: 'allow', name: 'Allow once', kind: 'allow_once' },
  { optionId: 'reject', name: 'Reject', kind: 'reject_once' },
]

/** Counts the lines of each kind of file, without hidden files and `node_modules`. */
async function countLines(folder) {
  const lines = new Map()
  let files = 0
  const visit = async (path) => {
    for (const entry of await readdir(path, { withFileTypes: true })) {
      if (entry.name.startsWith('.') || entry.name === 'node_modules' || files >= MAX_FILES) continue
      const inside = join(path, entry.name)
      if (entry.isDirectory()) await visit(inside)
      const kind = entry.isFile() ? TEXT_FILE.exec(entry.name)?.[1] : undefined
      if (kind === undefined) continue
      files += 1
      lines.set(kind, (lines.get(kind) ?? 0) + (await readFile(inside, 'utf8')).split('\n').length)
    }
  }
  await visit(folder)
  return { files, lines: [...lines].toSorted(([, one], [, other]) => other - one) }
}

const number = (value) => value.toLocaleString('en')

/** The sentences are numbered, so that one sees at a glance that none is missing. */
function responseTo(question, folder, counted) {
  const found = counted
    ? `I counted ${counted.files} files in ${folder}, most of their lines in .${counted.lines[0]?.[0] ?? 'nothing'}.`
    : `I was not allowed to read ${folder}, so I have no line counts.`
  return [
    `You asked: “${question}”`,
    found,
    'I run as a separate process, and I write to my standard output.',
    'I do not know that you read me over HTTP, or that you were disconnected.',
    'The bridge sends each of these words as a notification with an ID.',
    'While you are offline I keep writing, and the bridge retains my output.',
    'When you reconnect, your page sends the last event ID that it received.',
    'First it gets the words that it missed, each once and in order.',
    'New words wait until then.',
    'If I had asked you for permission, the request is sent again.',
    'If you had already responded, it is not.',
    'The end of my turn comes last, after all words.',
  ]
    .map((sentence, index) => `${index + 1}. ${sentence}`)
    .join('\n')
}

/** Each word with the blanks after it, so that all together are the text. */
const wordsOf = (text) => text.match(/\S+\s*/g) ?? []

/**
 * @param {object[]} prompt
 * @param {object} session The parts that depend on the protocol version.
 * @param {string} session.cwd
 * @param {(update: object) => Promise<void>} session.update
 * @param {(toolCall: object, options: object[]) => Promise<{ outcome: object }>} session.proposeToolCall
 * @param {AbortSignal} signal Cancels the turn.
 * @returns {Promise<string>} The stop reason.
 */
export async function runTurn(prompt, session, signal) {
  try {
    await work(prompt, session, signal)
    return 'end_turn'
  } catch (error) {
    if (signal.aborted) return 'cancelled'
    throw error
  }
}

async function work(prompt, { cwd, update, proposeToolCall }, signal) {
  const question = prompt.map((block) => (block.type === 'text' ? block.text : `[${block.type}]`)).join(' ')
  const say = async (sessionUpdate, text) => {
    const messageId = crypto.randomUUID()
    for (const word of wordsOf(text)) {
      await update({ sessionUpdate, messageId, content: { type: 'text', text: word } })
      await delay(PACE_MS, undefined, { signal })
    }
  }

  await say(
    'agent_thought_chunk',
    'Line counts for this folder would improve my response, so I will ask for permission.',
  )

  const toolCallId = crypto.randomUUID()
  const updateTool = (fields) => update({ sessionUpdate: 'tool_call_update', toolCallId, ...fields })
  const toolCall = {
    toolCallId,
    title: `Count the lines in ${basename(cwd)}`,
    kind: 'read',
    status: 'pending',
  }
  const { outcome } = await proposeToolCall(toolCall, OPTIONS)
  signal.throwIfAborted()

  let counted
  if (outcome.outcome === 'selected' && outcome.optionId === 'allow') {
    await updateTool({ status: 'in_progress' })
    counted = await countLines(cwd)
    const text = counted.lines.map(([kind, lines]) => `${number(lines)} lines of .${kind}`).join('\n')
    await delay(5 * PACE_MS, undefined, { signal })
    await updateTool({ status: 'completed', content: [{ type: 'content', content: { type: 'text', text } }] })
  } else {
    await updateTool({ status: 'failed' })
  }
  await say('agent_message_chunk', responseTo(question, basename(cwd), counted))
}

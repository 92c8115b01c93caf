/* How to start each agent: with a private home directory, a minimal environment, and the mock model as its only server. */

import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { printedProjectSetting, printedSetting, type StartSetting } from './printed-setting.ts'

const INSTALL = 'npm install --prefix test/agents --ignore-scripts --no-package-lock'

/** What the tests must know about an agent. */
interface Behavior {
  /** The protocol version that it picks when a client offers 2. */
  readonly version: 1 | 2
  /** On version 2, a prompt during work interrupts the model instead of waiting for the end of the turn. */
  readonly interrupts?: boolean
  /** It releases a session only when its process stops. */
  readonly holdsSessions?: boolean
  /** Its error for an unknown session is that of any failure of its storage. */
  readonly hidesUnknownSessions?: boolean
  /** Text of its own that it stores in front of the first prompt. */
  readonly preamble?: RegExp
}

interface Program extends Behavior {
  /** The entry point, relative to `node_modules`. */
  readonly file: string
  readonly args?: readonly string[]
  /** Whether it is a native executable. The others run on Node.js. */
  readonly isBinary?: boolean
  /** Starts it in a mode that asks for no permission. */
  readonly permissive?: StartSetting
  env(modelUrl: string): Record<string, string>
  /** Files to create in its home directory. */
  config?(modelUrl: string): Record<string, string | object>
}

const PROGRAMS: Record<string, Program> = {
  qwen: {
    version: 1,
    file: '@qwen-code/qwen-code/cli-entry.js',
    args: ['--acp'],
    permissive: { args: ['--approval-mode', 'yolo'] },
    env: (url) => ({ OPENAI_BASE_URL: `${url}/v1`, OPENAI_API_KEY: 'none', OPENAI_MODEL: 'small' }),
    config: () => ({
      '.qwen/settings.json': {
        security: { auth: { selectedType: 'openai' } },
        general: { enableAutoUpdate: false },
        privacy: { usageStatisticsEnabled: false },
        telemetry: { enabled: false },
      },
    }),
  },
  gemini: {
    holdsSessions: true,
    version: 1,
    preamble: /^<session_context>.*<\/session_context>/s,
    file: '@google/gemini-cli/bundle/gemini.js',
    // Without a model, it first asks a routing model, and retries for 17 seconds if it cannot parse the response.
    args: ['--acp', '--model', 'small'],
    permissive: { args: ['--approval-mode', 'yolo'] },
    env: (url) => ({
      GOOGLE_GEMINI_BASE_URL: url,
      GEMINI_API_KEY: 'none',
      GEMINI_CLI_TRUST_WORKSPACE: 'true',
    }),
    config: () => ({
      '.gemini/settings.json': {
        security: { auth: { selectedType: 'gemini-api-key' }, folderTrust: { enabled: false } },
        general: { enableAutoUpdate: false },
        privacy: { usageStatisticsEnabled: false },
        telemetry: { enabled: false },
      },
    }),
  },
  opencode: {
    hidesUnknownSessions: true,
    version: 1,
    file: 'opencode-linux-x64/bin/opencode',
    args: ['acp'],
    isBinary: true,
    env: () => ({ OPENCODE_DISABLE_AUTOUPDATE: '1', OPENCODE_DISABLE_MODELS_FETCH: '1' }),
    config: (url) => ({
      '.config/opencode/opencode.json': {
        autoupdate: false,
        share: 'disabled',
        provider: {
          local: {
            npm: '@ai-sdk/openai-compatible',
            name: 'Local',
            options: { baseURL: `${url}/v1`, apiKey: 'none' },
            models: { small: { name: 'small' } },
          },
        },
        model: 'local/small',
        small_model: 'local/small',
        permission: { bash: 'ask', edit: 'ask' },
      },
    }),
  },
  claude: {
    version: 2,
    file: '@agentclientprotocol/claude-agent-acp/dist/index.js',
    env: (url) => ({
      ANTHROPIC_BASE_URL: url,
      ANTHROPIC_API_KEY: 'none',
      CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1',
      DISABLE_AUTOUPDATER: '1',
      DISABLE_ERROR_REPORTING: '1',
      DISABLE_TELEMETRY: '1',
    }),
    permissive: { files: { '.claude/settings.json': { permissions: { defaultMode: 'acceptEdits' } } } },
  },
  codex: {
    holdsSessions: true,
    version: 2,
    interrupts: true,
    file: '@agentclientprotocol/codex-acp/dist/index.js',
    permissive: { env: { INITIAL_AGENT_MODE: 'agent-full-access' } },
    env: () => ({ MODEL_KEY: 'none', NO_BROWSER: '1' }),
    config: (url) => ({
      '.codex/config.toml': `
model = "small"
model_provider = "local"
check_for_update_on_startup = false
web_search = "disabled"
[model_providers.local]
name = "Local"
base_url = "${url}/v1"
wire_api = "responses"
env_key = "MODEL_KEY"
[analytics]
enabled = false
[feedback]
enabled = false
[features]
apps = false
daemon_auto_start = false
plugins = false
remote_plugin = false
`,
    }),
  },
}

/** The mode in which each agent asks before it writes. */
export const STRICT_MODES: Record<string, string> = {
  claude: 'default',
  codex: 'read-only',
  gemini: 'default',
  qwen: 'default',
}

const MODULES = join(import.meta.dirname, 'node_modules')

const isInstalled = ({ file }: Program) => existsSync(join(MODULES, file))

/** The agents that `npm run test:agents` installs. */
const EXPECTED = ['claude', 'codex', 'qwen', 'gemini']

export interface Agent extends Behavior {
  readonly name: string
  /** The protocol version that its clients offer. */
  readonly offer: 1 | 2
  /** Default: the guide's setting. `project` is its alternative for Claude, and with `permissive` an agent writes without asking. */
  readonly setting?: 'printed' | 'project' | 'none' | 'permissive'
  /** The entry point of another release, relative to `node_modules`. */
  readonly otherFile?: string
}

/** An earlier release of Claude's adapter, which reports a lost session differently. */
export const CLAUDE_101 = 'claude-agent-acp-101/dist/index.js'

/** The other agents are tested too if they are installed. */
export const AGENTS: readonly Agent[] = [
  ...Object.entries(PROGRAMS)
    .filter(([name, program]) => EXPECTED.includes(name) || isInstalled(program))
    .map(([name, program]) => ({ ...program, name, offer: 2 as const })),
  // Unlike Qwen and Gemini, it sends message IDs on version 1.
  { name: 'claude', offer: 1, version: 1 },
]

/** Each agent in each protocol version that it speaks. */
export const AGENT_VERSIONS: readonly Agent[] = AGENTS.filter(({ offer }) => offer === 2).flatMap((agent) =>
  agent.version === 2 ? [agent, { ...agent, offer: 1, version: 1 }] : [agent],
)

/** Why the tests are skipped. In CI, a missing agent fails them instead. */
export const SKIPPED =
  process.env.CI || EXPECTED.every((name) => isInstalled(PROGRAMS[name] as Program))
    ? undefined
    : `not installed: install with \`${INSTALL}\``

interface Surroundings {
  readonly home: string
  readonly cwd: string
  readonly modelUrl: string
  /** The proxy for every host but 127.0.0.1. */
  readonly proxyUrl: string
}

export interface CommandLine {
  readonly command: string
  readonly args: readonly string[]
  readonly env: Record<string, string>
}

/** Writes an agent's configuration into its home directory, and returns its command line. */
export function configure(
  { name, setting: kind = 'printed', otherFile }: Agent,
  { home, cwd, modelUrl, proxyUrl }: Surroundings,
): CommandLine {
  const { file, args: usualArgs = [], permissive, isBinary, env, config } = PROGRAMS[name] as Program
  mkdirSync(home, { recursive: true })
  const setting = {
    printed: () => printedSetting(name, home),
    project: () => printedProjectSetting(cwd),
    none: () => undefined,
    permissive: () => permissive,
  }[kind]()
  for (const [path, content] of Object.entries({ ...config?.(modelUrl), ...setting?.files })) {
    mkdirSync(dirname(resolve(home, path)), { recursive: true })
    writeFileSync(resolve(home, path), typeof content === 'string' ? content : JSON.stringify(content))
  }
  const args = [...usualArgs, ...(setting?.args ?? [])]
  const proxies = { HTTP_PROXY: proxyUrl, HTTPS_PROXY: proxyUrl, ALL_PROXY: proxyUrl, NO_PROXY: '127.0.0.1' }
  const program = join(MODULES, otherFile ?? file)
  return {
    command: isBinary ? program : process.execPath,
    args: isBinary ? args : [program, ...args],
    env: {
      PATH: `${dirname(process.execPath)}:/usr/bin:/bin`,
      HOME: home,
      TMPDIR: home,
      TERM: 'dumb',
      DO_NOT_TRACK: '1',
      // Cloud SDKs probe their metadata servers without the proxy.
      AWS_EC2_METADATA_DISABLED: 'true',
      METADATA_SERVER_DETECTION: 'none',
      NODE_USE_ENV_PROXY: '1',
      ...proxies,
      ...Object.fromEntries(Object.entries(proxies).map(([key, value]) => [key.toLowerCase(), value])),
      ...env(modelUrl),
      ...setting?.env,
    },
  }
}

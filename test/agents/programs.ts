/** How each agent is started: with a home of its own, and with the model of model.ts in place of its maker's. */

import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryOf } from '../runtimes/installed.ts'

const INSTALL =
  'npm install --prefix test/agents --ignore-scripts --no-package-lock && node test/runtimes/install-conda.mjs node-22'

interface Program {
  /** A file below `node_modules`. */
  readonly file: string
  readonly args?: readonly string[]
  /** It is a program of its own. All others run on Node 22. */
  readonly isBinary?: boolean
  env(modelUrl: string): Record<string, string>
  /** Files in the agent's home. */
  config?(modelUrl: string): Record<string, string | object>
}

const PROGRAMS: Record<string, Program> = {
  qwen: {
    file: '@qwen-code/qwen-code/cli-entry.js',
    args: ['--acp'],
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
    file: '@google/gemini-cli/bundle/gemini.js',
    args: ['--acp'],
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
    file: '@agentclientprotocol/claude-agent-acp/dist/index.js',
    env: (url) => ({
      ANTHROPIC_BASE_URL: url,
      ANTHROPIC_API_KEY: 'none',
      CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1',
      DISABLE_AUTOUPDATER: '1',
    }),
    config: () => ({ '.claude/settings.json': { permissions: { defaultMode: 'default' } } }),
  },
  codex: {
    file: '@zed-industries/codex-acp-linux-x64/bin/codex-acp',
    isBinary: true,
    env: () => ({ MODEL_KEY: 'none', OPENAI_API_KEY: 'none' }),
    config: (url) => ({
      '.codex/config.toml': `
model = "small"
model_provider = "local"
approval_policy = "on-request"
sandbox_mode = "read-only"
[model_providers.local]
name = "Local"
base_url = "${url}/v1"
wire_api = "responses"
env_key = "MODEL_KEY"
[analytics]
enabled = false
`,
    }),
  },
}

const MODULES = join(import.meta.dirname, 'node_modules')
const NODE = binaryOf('node-22')

const isInstalled = ({ file }: Program) => existsSync(join(MODULES, file)) && existsSync(NODE)

/** The agents that `npm run test:agents` installs. */
const EXPECTED = ['qwen', 'gemini']

/** Others take part when they are installed beside these. */
export const AGENTS = Object.keys(PROGRAMS).filter(
  (name) => EXPECTED.includes(name) || isInstalled(PROGRAMS[name] as Program),
)

/** Outside CI, agents that are not there are skipped, with this reason. In CI they fail. */
export const SKIPPED =
  process.env.CI || EXPECTED.every((name) => isInstalled(PROGRAMS[name] as Program))
    ? undefined
    : `not installed: install with \`${INSTALL}\``

export interface CommandLine {
  readonly command: string
  readonly args: readonly string[]
  readonly env: Record<string, string>
}

/** Writes the configuration of an agent into its `home`, and returns how it is started. */
export function commandLineOf(name: string, home: string, modelUrl: string): CommandLine {
  const { file, args = [], isBinary, env, config } = PROGRAMS[name] as Program
  for (const [path, content] of Object.entries(config?.(modelUrl) ?? {})) {
    mkdirSync(dirname(join(home, path)), { recursive: true })
    writeFileSync(join(home, path), typeof content === 'string' ? content : JSON.stringify(content))
  }
  const program = join(MODULES, file)
  return {
    command: isBinary ? program : NODE,
    args: isBinary ? args : [program, ...args],
    env: { PATH: process.env.PATH ?? '', HOME: home, TERM: 'dumb', NO_PROXY: '127.0.0.1', ...env(modelUrl) },
  }
}

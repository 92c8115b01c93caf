/* The command lines that start and end an agent on Windows. These functions are pure, so they can be tested anywhere. */

import { win32 } from 'node:path'
import { invalidArgument } from '../../../util/errors.ts'

type Environment = Readonly<Record<string, string | undefined>>

export interface Command {
  readonly file: string
  readonly args: string[]
  /** The arguments are already quoted. */
  readonly isVerbatim?: boolean
}

interface Lookup {
  readonly cwd: string
  /** The agent's environment, for `PATH`. */
  readonly env: Environment
  /** This process's environment, for the system's programs. */
  readonly ownEnv: Environment
  readonly isFile: (path: string) => boolean
}

/**
 * Batch files, such as `npx.cmd`, can only be run by `cmd.exe`. Any other command is left to Node. Throws a `TypeError` for
 * an argument that `cmd.exe` would interpret even in quotes.
 */
export function windowsCommand(command: string, args: readonly string[], lookup: Lookup): Command {
  const path = findProgram(command, lookup)
  if (path === undefined || !/\.(bat|cmd)$/i.test(path)) return { file: path ?? command, args: [...args] }
  const words = [quote('command', path), ...args.map((arg, index) => quote(`args[${index}]`, arg))]
  return {
    file: systemProgram('cmd.exe', lookup.ownEnv),
    // No AutoRun commands, no expansion of `!name!`, and only the outer quotes are removed.
    args: ['/d', '/v:off', '/s', '/c', `"${words.join(' ')}"`],
    isVerbatim: true,
  }
}

/** Console programs have no equivalent of SIGTERM, so the tree is ended by force. */
export function taskkillCommand(pid: number, ownEnv: Environment): Command {
  return { file: systemProgram('taskkill.exe', ownEnv), args: ['/pid', String(pid), '/t', '/f'] }
}

function findProgram(command: string, { cwd, env, ownEnv, isFile }: Lookup): string | undefined {
  const searchPath = variable(env, 'PATH') ?? variable(ownEnv, 'PATH') ?? ''
  const folders = /[\\/]/.test(command) ? [cwd] : searchPath.replaceAll('"', '').split(';').filter(Boolean)
  const extensions = /\.(com|exe|bat|cmd)$/i.test(command) ? [''] : ['.com', '.exe', '.bat', '.cmd']
  return folders
    .flatMap((folder) => extensions.map((extension) => win32.resolve(cwd, folder, command + extension)))
    .find(isFile)
}

/** A doubled quote keeps `cmd.exe` inside the quoted text, also when the batch file passes it on with `%*`. */
function quote(name: string, word: string): string {
  if (/[%\r\n]/.test(word)) {
    throw invalidArgument(`${name} must not contain "%" or a line break if the command is a batch file`)
  }
  // The program's own parser treats backslashes as escapes only before a quote.
  const escaped = word.replace(/\\+(?="|$)/g, '$&$&')
  return `"${escaped.replaceAll('"', '""')}"`
}

/** An absolute path, since Windows would look in the working directory first. */
function systemProgram(name: string, ownEnv: Environment): string {
  return win32.join(variable(ownEnv, 'SYSTEMROOT') ?? 'C:\\Windows', 'System32', name)
}

/** Names are case-insensitive. Of several spellings, Node passes on the first in lexicographic order. */
function variable(env: Environment, name: string): string | undefined {
  const spellings = Object.keys(env).filter((key) => key.toUpperCase() === name)
  return env[spellings.sort()[0] ?? name]
}

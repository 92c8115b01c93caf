/* These tests check the command lines only. Nothing here runs on Windows. */

import { expect, test } from 'vitest'
import { taskkillCommand, windowsCommand } from '../../../../src/server/node/spawn-agent/windows.ts'

const FILES = [
  'C:\\Program Files\\nodejs\\npx',
  'C:\\Program Files\\nodejs\\npx.cmd',
  'C:\\Program Files\\nodejs\\node.exe',
  'C:\\later\\npx.exe',
  'C:\\work\\bin\\agent.BAT',
  'C:\\work\\npx.cmd',
]
const lookup = {
  cwd: 'C:\\work',
  env: { Path: ';"C:\\Program Files\\nodejs";C:\\later' },
  ownEnv: { SystemRoot: 'D:\\Windows', PATH: 'C:\\later' },
  isFile: (path: string) => FILES.includes(path),
}

test('a batch file in PATH is run by cmd.exe, with every word quoted', () => {
  expect(windowsCommand('npx', ['-y', 'two words', ''], lookup)).toEqual({
    file: 'D:\\Windows\\System32\\cmd.exe',
    args: ['/d', '/v:off', '/s', '/c', '""C:\\Program Files\\nodejs\\npx.cmd" "-y" "two words" """'],
    isVerbatim: true,
  })
})

test.each([
  ['a&b|c>d^e(f)!g!', '"a&b|c>d^e(f)!g!"'],
  ['" & echo "', '""" & echo """'],
  ['C:\\a\\b\\', '"C:\\a\\b\\\\"'],
  ['a\\"b', '"a\\\\""b"'],
])('%s stays inside its quotes', (arg, quoted) => {
  expect(windowsCommand('bin/agent.BAT', [arg], lookup).args.at(-1)).toBe(
    `""C:\\work\\bin\\agent.BAT" ${quoted}"`,
  )
})

test.each(['%PATH%', 'a\nb', 'a\rb'])('%j is rejected for a batch file, and passed to a program', (arg) => {
  expect(() => windowsCommand('npx', [arg], lookup)).toThrow('args[0] must not contain "%" or a line break')
  expect(windowsCommand('node', [arg], lookup)).toEqual({ file: FILES[2], args: [arg] })
})

test("the server's PATH applies if the agent has none", () => {
  expect(windowsCommand('npx', [], { ...lookup, env: {} }).file).toBe('C:\\later\\npx.exe')
})

test('a missing command is left to Node, which reports it', () => {
  expect(windowsCommand('missing', ['a'], lookup)).toEqual({ file: 'missing', args: ['a'] })
})

test('taskkill ends the whole tree', () => {
  expect(taskkillCommand(42, {})).toEqual({
    file: 'C:\\Windows\\System32\\taskkill.exe',
    args: ['/pid', '42', '/t', '/f'],
  })
})

#!/usr/bin/env node
/* A stdio agent. It is a package so that npm writes its launcher, which on Windows is a batch file. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'

const methods = {
  echo: (params) => ({ params, args: process.argv.slice(2) }),
  exit: ({ code }) => process.exit(code),
  // The tool runs as long as its connection is open, and keeps the agent running after stdin closes.
  startTool({ port }) {
    const program = `require('node:net').connect(${port}, '127.0.0.1').resume()`
    return spawn(process.execPath, ['-e', program], { stdio: 'ignore' }).pid
  },
}

for await (const line of createInterface({ input: process.stdin })) {
  const { id, method, params } = JSON.parse(line)
  console.log(JSON.stringify({ jsonrpc: '2.0', id, result: methods[method](params) }))
}

/**
 * Importing `node:process` would open stdin, after which `readFileSync(0)` fails with EAGAIN. The global is read once, because tests
 * replace it with partial copies.
 */
export const process: NodeJS.Process = globalThis.process

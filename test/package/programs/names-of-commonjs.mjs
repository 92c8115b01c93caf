import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'

const { resolve } = createRequire(import.meta.url)
const ADDED_BY_NODE = ['default', 'module.exports']

const names = {}
for (const entry of process.argv.slice(2)) {
  const namespace = await import(pathToFileURL(resolve(`resumable-bus${entry}`)).href)
  names[entry] = Object.keys(namespace).filter((name) => !ADDED_BY_NODE.includes(name))
}
console.log(JSON.stringify(names))

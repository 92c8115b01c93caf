import { publish, subscribe } from './context-scenario.mjs'

subscribe()
console.log(JSON.stringify(publish()))

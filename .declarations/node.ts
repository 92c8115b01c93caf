export * from '../src/server/node/index.ts'

export * from '../src/server/session/index.ts'

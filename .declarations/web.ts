export * from '../src/server/web/index.ts'

export * from '../src/wire/sse/index.ts'

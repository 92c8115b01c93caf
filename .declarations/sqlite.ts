export * from '../src/backends/sqlite/index.ts'

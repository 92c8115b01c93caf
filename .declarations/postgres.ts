export * from '../src/backends/postgres/index.ts'

export * from '../src/backends/log/index.ts'

export * from '../src/backends/redis/index.ts'

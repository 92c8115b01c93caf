export * from '../src/extensions/router/index.ts'

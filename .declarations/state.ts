export * from '../src/extensions/state/index.ts'

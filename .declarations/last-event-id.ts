export * from '../src/wire/last-event-id/index.ts'

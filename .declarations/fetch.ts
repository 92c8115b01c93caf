export * from '../src/integrations/fetch/index.ts'

export * from '../src/integrations/acp/index.ts'

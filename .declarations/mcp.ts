export * from '../src/integrations/mcp/index.ts'

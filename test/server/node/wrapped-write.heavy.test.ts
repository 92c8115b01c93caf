import { createRequire } from 'node:module'
import compression from 'compression'
import { describeWrappedWrite, type Middleware } from './wrapped-write.ts'

const audit = createRequire(import.meta.url)('express-requests-logger')
const logger: Middleware = audit({ shouldSkipAuditFunc: () => true })
const compress = compression({ level: 1 }) as Middleware

describeWrappedWrite('express-requests-logger', logger)
describeWrappedWrite(
  'compression and express-requests-logger',
  (req, res, next) => compress(req, res, () => logger(req, res, next)),
  { encoding: 'gzip' },
)

/** JSON writes a promise as `{}`, which a client would take for the state. */

import { expect, test } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'

const REFUSAL = { code: 'invalid_argument', message: expect.stringContaining('promise') }

test.each([
  ['resolves', async () => ['row']],
  ['rejects', () => Promise.reject(new Error('the query failed'))],
])('a snapshot is refused if its data is a promise that %s', async (_, query) => {
  const errors: unknown[] = []
  const bus = new EventBus({ onDiagnostic: (report) => 'error' in report && errors.push(report.error) })
  const snapshot = () => ({ data: query(), lastEventId: 0 })
  expect(await sseResponse(bus, new Request('http://host/'), { snapshot }).text()).not.toContain('"snapshot"')
  expect(errors).toMatchObject([REFUSAL])

  const projection = createProjection<unknown>(bus, { initial: [], reduce: (state) => state, load: snapshot })
  await expect(projection.ready).rejects.toMatchObject(REFUSAL)
  projection.close()
})

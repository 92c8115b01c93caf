/** These programs need servers to run, which `test/hosts/consumer.test.ts` starts. */

import { beforeAll, describe, expect, test } from 'vitest'
import { compile, textOf } from './support/compile.ts'
import { CONSUMERS, copyConsumer, FORMATS, linkPeers } from './support/consumers.ts'
import { usePackedProject } from './support/project.ts'

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

describe.each(CONSUMERS)('a program that uses the exports of $commit', (consumer) => {
  test.each(FORMATS)('compiles as $format under $resolution', async ({ type, resolution }) => {
    const program = await copyConsumer(project(), consumer, type)
    const faults = compile({ ...program, resolution, nodeTypes: true, options: { esModuleInterop: true } })
    expect(faults.map(textOf)).toEqual([])
  })
})

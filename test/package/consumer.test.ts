/** The program needs servers to run, which `test/hosts/consumer.test.ts` starts. */

import { beforeAll, describe, expect, test } from 'vitest'
import { compile, textOf } from './support/compile.ts'
import { copyConsumer, FORMATS, linkPeers } from './support/consumer.ts'
import { usePackedProject } from './support/project.ts'

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

describe('a program that follows the manual', () => {
  test.each(FORMATS)('compiles as $format under $resolution', async ({ type, resolution }) => {
    const program = await copyConsumer(project(), type)
    const faults = compile({ ...program, resolution, nodeTypes: true, options: { esModuleInterop: true } })
    expect(faults.map(textOf)).toEqual([])
  })
})

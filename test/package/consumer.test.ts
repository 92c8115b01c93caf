/** These programs need servers to run, which `test/hosts/consumer.test.ts` starts. */

import { beforeAll, describe, expect, test } from 'vitest'
import { compile, textOf } from './support/compile.ts'
import { copyConsumer, FORMATS, linkPeers } from './support/consumers.ts'
import { usePackedProject } from './support/project.ts'

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

describe.each([
  '5110485',
  'e65251c',
  'd4b5b25',
  '2ddedf8',
  'e173b88',
  '795e5b6',
  '0a07283',
  '8d01851',
  '1925ab1',
] as const)('a program that uses the exports of %s', (commit) => {
  test.each(FORMATS)('compiles as $format under $resolution', async ({ type, resolution }) => {
    const program = await copyConsumer(project(), commit, type)
    const faults = compile({ ...program, resolution, nodeTypes: true, options: { esModuleInterop: true } })
    expect(faults.map(textOf)).toEqual([])
  })
})

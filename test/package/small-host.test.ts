/** A registry without options, on the heap that Node has in a container of 512 MB. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT, run, usePackedProject } from './support/project.ts'

const SMALL_HEAP = ['--max-old-space-size=256', '--max-semi-space-size=1']
const project = usePackedProject()
const read = (path: string) => readFileSync(join(ROOT, path), 'utf8')

test.each([
  ['text with a curly quote', `It’s ${'a few words. '.repeat(800)}`, 96],
  ['CJK text', '数据已经保存。'.repeat(500), 160],
  ['rows of small objects', Array.from({ length: 500 }, (_, x) => ({ x, y: x + 0.5 })), 56],
])('a registry without options survives %s', async (_name, data, mebibytes) => {
  const program = `
    import { BusRegistry } from 'resumable-bus'
    import { sseResponse } from 'resumable-bus/web'
    const rooms = new BusRegistry()
    for (let n = 0; n < 50; n++)
      sseResponse(rooms.get('room' + n), new Request('http://localhost/')).body.pipeTo(new WritableStream())
    const json = ${JSON.stringify(JSON.stringify(data))}
    for (let n = 0; n < ${mebibytes} * 2 ** 20 / Buffer.byteLength(json); n++) {
      rooms.get('room' + (n % 50)).publish({ type: 'said', data: JSON.parse(json) })
      if (n % 50 === 0) await new Promise(setImmediate)
    }
    console.log(rooms.stats().ringEvents / rooms.stats().published)
    await rooms.close()`
  const { stdout } = await run(project(), process.execPath, [
    ...SMALL_HEAP,
    '--input-type=module',
    '--eval',
    program,
  ])
  expect(Number(stdout)).toBeGreaterThan(0)
  expect(Number(stdout)).toBeLessThan(1)
})

test('no page or recipe takes a registry out of the memory budget', () => {
  const limited = ['docs', 'examples/recipes']
    .flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true }).map((file) => `${folder}/${file}`),
    )
    .filter((path) => /\.(md|ts|mjs)$/.test(path))
    .filter((path) => /BusRegistry\(\{[^}]*maxTotalBytes/.test(read(path)))
  expect(limited).toEqual([])
})

/** The NestJS app of docs/integrations/frameworks.md, compiled and run with NestJS. */

import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { link, ROOT, usePackedProject } from '../package/support/project.ts'
import { printedCode } from '../support/manual/printed.ts'
import { describeHost, execute, serve } from './support.ts'

describeHost('a NestJS app', () => {
  const project = usePackedProject()

  beforeAll(async () => {
    await link(project(), '@types/node')
    await symlink(
      join(import.meta.dirname, 'node_modules/@nestjs'),
      join(project().directory, 'node_modules/@nestjs'),
    )
  })

  test.each([
    { type: 'commonjs', module: 'commonjs', moduleResolution: 'node' },
    { type: 'module', module: 'nodenext', moduleResolution: 'nodenext' },
  ])('of type $type resumes a stream, and ends it cleanly on SIGTERM', async ({ type, ...modules }) => {
    const app = join(project().directory, type)
    const compilerOptions = {
      ...modules,
      target: 'es2022',
      strict: true,
      skipLibCheck: true,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
    }
    await mkdir(app)
    await writeFile(join(app, 'main.ts'), printedCode('integrations/frameworks.md', 'main.ts'))
    await writeFile(join(app, 'package.json'), JSON.stringify({ type }))
    await writeFile(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
    await execute(app, 'node', join(ROOT, 'test/node_modules/typescript-5/bin/tsc'))

    const server = await serve(app, ['main.js'])
    const url = `${server.url}/events`
    const publish = (text: string) => fetch(url, { method: 'POST', body: new URLSearchParams({ text }) })
    await publish('seen')
    await publish('missed')
    const stream = await fetch(url, { headers: { 'last-event-id': '1' } })
    await publish('live')
    server.terminate()

    expect((await stream.text()).match(/(?<="data":")\w+/g)).toEqual(['missed', 'live'])
    // Nest raises the signal again once its hooks have run.
    expect(await server.exited).toBe('SIGTERM')
    expect(server.output()).not.toMatch(/error|warn/i)
  })
})

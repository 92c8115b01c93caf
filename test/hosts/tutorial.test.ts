/** The steps of docs/start/tutorial.md, in order: each one is installed, type-checked, built and run as the page says. */

import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { describeInBrowser, faultsOf, launchBrowser, lowContrastOf, overflowOf } from '../demo/browser.ts'
import { ROOT, usePackedProject } from '../package/support/project.ts'
import { type Fence, fencesOf } from '../package/support/readme.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeHost, execute, serve } from './support.ts'
import { install, typeCheck } from './tutorial-project.ts'

const PAGE = 'docs/start/tutorial.md'
const FILES_BY_LANGUAGE: Record<string, string> = { json: 'tsconfig.json', html: 'index.html' }

const sections = (await readFile(join(ROOT, PAGE), 'utf8')).split(/^## /m)
const fencesOfStep = (step: number) => fencesOf(PAGE, sections[step] ?? '')
const commandsOf = (fences: Fence[]) =>
  fences.flatMap(({ language, text }) => (language === 'sh' ? text.split(/(?<!\\)\n| && /) : []))

const eventually = <Value>(read: () => Promise<Value>) => expect.poll(read, { timeout: 30_000 })

/** What a user sees and does. */
class Tab {
  readonly page: Page

  constructor(page: Page) {
    this.page = page
  }

  readonly status = () => this.page.getByRole('status').textContent()
  readonly tasks = () => this.page.locator('#tasks li').allTextContents()
  readonly notes = () => this.page.locator('#inbox li').allTextContents()

  async add(title: string, assignee: string): Promise<void> {
    await this.page.getByLabel('Title').fill(title)
    await this.page.getByLabel('Assignee').selectOption(assignee)
    const response = this.page.waitForResponse((response) => response.request().method() === 'POST')
    await this.page.getByRole('button', { name: 'Add' }).click()
    await response
  }
}

async function post(url: string, user: string, project: string, task: object): Promise<number> {
  const response = await fetch(`${url}/projects/${project}/tasks`, {
    method: 'POST',
    headers: { 'x-user': user, 'content-type': 'application/json' },
    body: JSON.stringify(task),
  })
  await response.text()
  return response.status
}

describeHost('the tutorial', () => {
  describeInBrowser('in Chromium', () => {
    const project = usePackedProject()
    let browser: Browser

    beforeAll(async () => {
      browser = await launchBrowser()
    })
    afterAll(() => browser?.close())

    async function follow(step: number): Promise<void> {
      const { directory } = project()
      const fences = fencesOfStep(step)
      for (const { directive, language, text } of fences) {
        const file = directive.kind === 'file' ? directive.file : FILES_BY_LANGUAGE[language]
        if (file) await writeFile(join(directory, file), text)
      }
      for (const command of commandsOf(fences)) {
        const [program, tool, ...args] = command.split(' ')
        if (program === 'npm' && tool === 'install') {
          await install(project(), ...args.filter((arg) => !arg.startsWith('--')))
        } else if (program === 'npx' && tool === 'tsc') await typeCheck(project(), ...args)
        else if (program === 'npx' && tool === 'vite') {
          await execute(directory, 'node', 'node_modules/vite/bin/vite.js', ...args)
        }
      }
    }

    const start = (env?: NodeJS.ProcessEnv) => serve(project().directory, ['server.ts'], env)

    async function open(port: number, user: string): Promise<Tab> {
      const page = await browser.newPage({ viewport: { width: 360, height: 640 } })
      const faults = faultsOf(page, (text) => text.startsWith('Failed to load resource'))
      onTestFinished(async () => {
        await page.context().close()
        expect(faults).toEqual([])
      })
      await page.goto(`http://127.0.0.1:${port}/?user=${user}`)
      const tab = new Tab(page)
      await eventually(tab.status).toBe('Live')
      return tab
    }

    describe('step 1', () => {
      beforeAll(() => follow(1))

      test('streams the inbox of the caller, and refuses what the caller may not see', async () => {
        const { url } = await start()
        const [channels = '', task = ''] = commandsOf(fencesOfStep(1)).flatMap(
          (command) => /^curl .* '(.*)'$/s.exec(command)?.[1] ?? [],
        )
        const listen = (user: string, body: string) =>
          fetch(`${url}/events`, { method: 'POST', headers: { 'x-user': user }, body })
        async function readUntil(response: Response, end: string): Promise<string> {
          let text = ''
          for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
            text += chunk
            if (text.includes(end)) break
          }
          return text
        }

        expect(await post(url, 'alice', 'budget', { title: 'Secret', assignee: 'alice' })).toBe(201)
        expect(await post(url, 'alice', 'website', JSON.parse(task))).toBe(201)
        const fromStart = (...names: string[]) => JSON.stringify(names.map((name) => [name, '0']))
        const text = await readUntil(
          await listen('bob', fromStart(...JSON.parse(channels).flat())),
          'replay_complete',
        )
        expect(text).toContain('"type":"assigned","data":{"project":"website","title":"Fix the footer"}')
        expect(text).not.toContain('Secret')
        for (const name of ['project:budget', 'inbox:alice', 'alice', 'website', '__proto__']) {
          expect(await readUntil(await listen('bob', fromStart(name)), 'refused'), name).toContain(
            'data: refused',
          )
        }

        expect((await listen('eve', channels)).status).toBe(401)
        expect((await fetch(`${url}/projects/budget/tasks`, { headers: { 'x-user': 'bob' } })).status).toBe(
          403,
        )
        expect(await post(url, 'bob', 'budget', { title: 'Raise', assignee: 'alice' })).toBe(403)
        expect(await post(url, 'alice', 'budget', { title: 'Leak', assignee: 'bob' })).toBe(400)
        expect(await post(url, 'alice', 'website', { title: ' ', assignee: 'bob' })).toBe(400)
      })

      test('refuses a visitor and outlives a failed lookup, when the lookups are async', async () => {
        const { directory } = project()
        const lookups = `import { setImmediate } from 'node:timers/promises'
          import * as users from './users.ts'
          const failing = (outage, read) => async (key) => {
            await setImmediate()
            if (key === outage) throw new Error('the database is down')
            return read(key)
          }
          export const login = failing('no-sessions', (user) => user)
          export const projectsOf = failing('no-permissions', users.projectsOf)
          export const membersOf = failing('budget', users.membersOf)`
        const source = (await readFile(join(directory, 'server.ts'), 'utf8'))
          .replace(/import \{ (.*) \} from '.\/users.ts'/, "import { login, $1 } from './lookups.mjs'")
          .replace(/^const userOf = .*/m, "const userOf = (req: Request) => login(req.get('x-user'))")
        await writeFile(join(directory, 'lookups.mjs'), lookups)
        await writeFile(join(directory, 'async-server.ts'), source)
        onTestFinished(() => rm(join(directory, 'async-server.ts')))
        const { url } = await serve(directory, ['async-server.ts'])

        async function statusesOf(user: string): Promise<number[]> {
          const headers = { 'x-user': user }
          const events = await fetch(`${url}/events`, { method: 'POST', headers, body: '[["inbox"]]' })
          await events.body?.cancel()
          const tasks = await fetch(`${url}/projects/website/tasks`, { headers })
          return [
            events.status,
            tasks.status,
            await post(url, user, 'website', { title: 'A', assignee: 'bob' }),
          ]
        }
        expect(await statusesOf('')).toEqual([401, 403, 403])
        expect(await statusesOf('no-sessions')).toEqual([500, 500, 500])
        expect(await statusesOf('no-permissions')).toEqual([500, 500, 500])
        expect(await post(url, 'alice', 'budget', { title: 'A', assignee: 'alice' })).toBe(500)
        expect(await statusesOf('bob')).toEqual([200, 200, 201])
      })
    })

    describe('step 2', () => {
      beforeAll(() => follow(2))

      test('does not compile a misspelled channel, field or event type', async () => {
        const { directory } = project()
        const folder = join(directory, 'misspelled')
        await mkdir(folder)
        const mistakes = [
          ['page.tsx', "channel('inbox')", "channel('inbx')"],
          ['page.tsx', 'data.title', 'data.titel'],
          ['store.ts', "type: 'added'", "type: 'addde'"],
        ] as const
        for (const [index, [file, right, wrong]] of mistakes.entries()) {
          const text = await readFile(join(directory, file), 'utf8')
          await writeFile(
            join(folder, `${index}-${file}`),
            text.replace(right, wrong).replaceAll("'./", "'../"),
          )
        }
        const errors = await typeCheck(project()).catch(String)
        await rm(folder, { recursive: true })
        for (const word of ['inbx', 'titel', 'addde']) expect(errors).toContain(word)
      })

      test('shows a task to both users as text, notifies its assignee, and reloads after a restart', async () => {
        const server = await start()
        const proxy = await chaosProxy(server.port)
        const [alice, bob] = await Promise.all([open(proxy.port, 'alice'), open(proxy.port, 'bob')])
        const title = `<img src=x onerror="throw 1"> &amp; ${'long'.repeat(30)}`
        await alice.add(title, 'bob')
        for (const tab of [alice, bob]) await eventually(tab.tasks).toEqual([`${title} bob`])
        await eventually(bob.notes).toEqual([`New in website: ${title}`])
        expect(await overflowOf(bob.page)).toBe(0)
        expect(await lowContrastOf(bob.page)).toEqual([])

        await alice.page.getByLabel('Project').selectOption('budget')
        await alice.add('Plan', 'alice')
        await eventually(alice.tasks).toEqual(['Plan alice'])
        await eventually(alice.notes).toEqual(['New in budget: Plan'])

        server.terminate()
        await eventually(bob.status).toBe('Not live')
        proxy.target = (await start()).port
        // Skips the retry delay.
        await bob.page.evaluate(() => dispatchEvent(new Event('online')))
        await eventually(bob.status).toBe('Live')
        expect(await bob.tasks()).toEqual([])
      })
    })

    describeOnPostgres('steps 3 and 4', () => {
      beforeAll(() => follow(3))

      test('two processes share commits, hide a rollback, and lose nothing in a kill or a burst', async () => {
        const env = { DATABASE_URL: (await PostgresServer.start()).url }
        const first = await start(env)
        const second = await start(env)
        const proxy = await chaosProxy(second.port)
        const [alice, bob] = await Promise.all([open(first.port, 'alice'), open(proxy.port, 'bob')])
        const titles: string[] = []
        async function expectBobToShowEverything(): Promise<void> {
          await eventually(bob.notes).toEqual(titles.map((title) => `New in website: ${title}`))
          await eventually(bob.tasks).toEqual(titles.map((title) => `${title} bob`))
          await eventually(bob.status).toBe('Live')
        }
        async function assign(title: string): Promise<void> {
          expect(await post(first.url, 'alice', 'website', { title, assignee: 'bob' })).toBe(201)
          titles.push(title)
        }

        await alice.add('One', 'bob')
        titles.push('One')
        await expectBobToShowEverything()

        await alice.add('One', 'bob')
        expect(await alice.page.getByRole('alert').textContent()).toContain('Could not add the task')
        await eventually(async () => first.output()).toContain('violates unique constraint')
        // An event of the failed transaction would arrive before this one.
        await assign('After the rollback')
        await expectBobToShowEverything()

        // The app does not handle SIGTERM, so this is a crash.
        second.terminate()
        await second.exited
        await eventually(bob.status).toBe('Not live')
        for (const title of ['Missed 1', 'Missed 2']) await assign(title)
        const third = await start(env)
        proxy.target = third.port
        await expectBobToShowEverything()

        // Concurrent transactions commit in any order. In the middle, Bob's process dies and he resumes on the other.
        const burst = Array.from({ length: 1000 }, (_, n) => `Burst ${n}`)
        await alice.page.close()
        async function work(): Promise<void> {
          for (let title = burst.shift(); title; title = burst.shift()) {
            if (title === 'Burst 500') {
              proxy.target = first.port
              third.terminate()
            }
            await assign(title)
          }
        }
        await Promise.all(Array.from({ length: 10 }, work))
        const sorted = (read: () => Promise<string[]>) => async () => (await read()).sort()
        await eventually(sorted(bob.notes)).toEqual(titles.map((title) => `New in website: ${title}`).sort())
        await eventually(sorted(bob.tasks)).toEqual(titles.map((title) => `${title} bob`).sort())
        await eventually(bob.status).toBe('Live')
      })
    })
  })
})

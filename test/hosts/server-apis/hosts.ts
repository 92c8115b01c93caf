/** The hosts that need no build. Each mounts `routes.mjs` with its line from the table in Frameworks, behind its usual middleware. */

import { transformSync } from 'esbuild'
import { printedRow, printedWith } from '../../support/manual/printed.ts'

const PAGE = 'integrations/frameworks.md'

export interface Host {
  readonly name: string
  readonly runtimes: readonly string[]
  /** It passes on Node's `req` and `res`, so `serveSse` and `serveChannels` run there too. */
  readonly hasNodeApis?: boolean
  /** A module that has the exports of `routes.mjs` in scope. */
  readonly program: string
}

export const PACKAGES = [
  ...['express', 'compression', 'fastify', 'koa', '@koa/bodyparser', 'hono', '@hono/node-server'],
  ...['h3-1', 'h3-2', 'elysia', '@elysiajs/node'],
]

const route = (host: string) => printedRow(PAGE, host)[0]

export const HOSTS: readonly Host[] = [
  {
    name: 'Express',
    runtimes: ['node'],
    hasNodeApis: true,
    program: `
      import compression from 'compression'
      import express from 'express'
      const app = express().use(compression({ threshold: 0 }), express.json())
      ${route('Express')}
      app.listen(port, hostname)`,
  },
  {
    name: 'Fastify',
    runtimes: ['node'],
    hasNodeApis: true,
    program: `
      import Fastify from 'fastify'
      ${transformSync(printedWith(PAGE, 'callHandler'), { loader: 'ts' }).code}
      const app = Fastify()
      ${route('Fastify')}
      for (const [name, serve] of Object.entries(NODE_ROUTES)) {
        app.all('/api/' + name, ({ raw, body }, reply) => serve(Object.assign(raw, { body }), reply.hijack().raw))
      }
      await app.listen({ port, host: hostname })`,
  },
  {
    name: 'Koa',
    runtimes: ['node'],
    hasNodeApis: true,
    program: `
      import { bodyParser } from '@koa/bodyparser'
      import Koa from 'koa'
      const app = new Koa().use(bodyParser()).use((ctx) => { ${route('Koa')} })
      // By default, Koa prints every connection that is reset, whether a read or a write finds that out.
      app.on('error', (error) => ['ECONNRESET', 'EPIPE'].includes(error.code) || console.error(error)).listen(port, hostname)`,
  },
  {
    name: 'Hono',
    runtimes: ['node'],
    program: `
      import { serve } from '@hono/node-server'
      import { Hono } from 'hono'
      import { compress } from 'hono/compress'
      const app = new Hono().use(compress())
      ${route('Hono')}
      serve({ fetch: app.fetch, port, hostname })`,
  },
  {
    name: 'h3 1',
    runtimes: ['node'],
    hasNodeApis: true,
    program: `
      import { createServer } from 'node:http'
      import { createApp, defineEventHandler, toNodeListener } from 'h3-1'
      createServer(toNodeListener(createApp().use(${route('Nuxt 4, h3 1')}))).listen(port, hostname)`,
  },
  {
    name: 'h3 2',
    runtimes: ['node', 'bun', 'deno'],
    program: `
      import { defineHandler, H3, serve } from 'h3-2'
      serve(new H3().all(path, ${route('Nitro 3, h3 2')}), { port, hostname })`,
  },
  {
    name: 'h3 2 with a rewritten URL',
    runtimes: ['node'],
    program: `
      import { H3, serve } from 'h3-2'
      serve(new H3().mount('/api', handler), { port, hostname })`,
  },
  {
    name: 'Elysia',
    runtimes: ['node', 'bun'],
    program: `
      import { Elysia } from 'elysia'
      const app = new Elysia({ adapter: globalThis.Bun ? undefined : (await import('@elysiajs/node')).node() })
      ${route('Elysia')}
      app.listen({ port, hostname })`,
  },
  { name: 'Bun.serve', runtimes: ['bun'], program: `${route('Bun')}` },
  { name: 'Deno.serve', runtimes: ['deno'], program: `${route('Deno')}` },
]

/*
 * Apps with session middleware. `printed.cjs` has the manual's route for the framework.
 *
 *   node logout-apps.cjs <express | passport | fastify | hono | koa> <session options as JSON>
 */
const { readFileSync } = require('node:fs')
const { BusRegistry, disconnectUser, EventBus } = require('resumable-bus')
const { serveSse } = require('resumable-bus/node')
const { sseResponse } = require('resumable-bus/web')

const bus = new EventBus()
const options = JSON.parse(process.argv[3])
const secret = 'a secret of at least 32 characters'
const inboxes = new BusRegistry({ create: () => bus })

function printed(given) {
  const scope = { require, module: {}, ...given }
  new Function(...Object.keys(scope), readFileSync('printed.cjs', 'utf8'))(...Object.values(scope))
  return scope.module.exports
}

function express(passport) {
  const app = require('express')()
  const responses = []
  app.post('/publish/:data', (req, res) => res.json(bus.publish({ type: 'said', data: req.params.data })))
  app.post('/disconnect', (_req, res) => {
    for (const response of responses.splice(0)) response.destroy()
    res.json(bus.publish({ type: 'said', data: 'missed' }))
  })
  app.post('/end', (_req, res) => {
    bus.close()
    res.end()
  })
  app.use('/events', (_req, res, next) => {
    responses.push(res)
    next()
  })
  app.use(require('compression')())
  app.use(require('express-session')({ secret, resave: true, saveUninitialized: false, ...options }))
  if (passport) {
    passport.serializeUser((user, done) => done(null, user))
    passport.deserializeUser((user, done) => done(null, user))
    app.use(passport.session())
  } else {
    app.use((req, _res, next) => {
      req.user = req.session.user
      next()
    })
  }
  const requireLogin = (req, res, next) => (req.user ? next() : res.sendStatus(401))
  printed({ app, bus })
  app.post('/login', (req, res) => {
    if (passport) return req.login({ id: 'ann' }, () => res.end())
    req.session.user = { id: 'ann' }
    res.end()
  })
  app.get('/account', requireLogin, (_req, res) => res.end())
  app.listen(0, '127.0.0.1')
}

/** The manual's Koa route has no logout, so this gives it a signal. */
const logout = new AbortController()
const serveUntilLogout = (source, req, res, rest) =>
  serveSse(source, req, res, { ...rest, signal: logout.signal })

async function fastify() {
  const app = require('fastify')()
  await app.register(require('@fastify/cookie'))
  await app.register(require('@fastify/session'), { secret, cookie: { secure: false }, ...options })
  const userOf = (request) => request.session.user
  printed({ app, inboxes, serveSse, userOf: async (request) => userOf(request) })
  app.post('/login', async (request) => request.session.set('user', { id: 'ann' }))
  app.get('/account', (request, reply) => reply.code(userOf(request) ? 200 : 401).send())
  app.post('/logout', (request) => request.session.destroy().then(() => disconnectUser('ann')))
  await app.listen({ port: 0, host: '127.0.0.1' })
}

function hono() {
  const app = new (require('hono').Hono)()
  const sessions = new Map()
  const userOf = (c) => sessions.get(c.req.header('cookie'))
  printed({ app, inboxes, sseResponse, userOf: async (c) => userOf(c) })
  app.post('/login', (c) => {
    sessions.set('session=1', { id: 'ann' })
    return c.body(null, 204, { 'set-cookie': 'session=1' })
  })
  app.get('/account', (c) => c.body(null, userOf(c) ? 200 : 401))
  app.post('/logout', (c) => {
    sessions.clear()
    disconnectUser('ann')
    return c.body(null, 204)
  })
  require('@hono/node-server').serve({ fetch: app.fetch, port: 0, hostname: '127.0.0.1' })
}

function koa() {
  const app = new (require('koa'))({ keys: [secret] })
  const sessions = new Map()
  const store = {
    get: async (id) => sessions.get(id),
    set: async (id, session) => void sessions.set(id, session),
    destroy: async (id) => void sessions.delete(id),
  }
  app.use(async (context, next) => {
    await next()
    if (context.path === '/logout') logout.abort()
  })
  app.use(require('koa-session').createSession({ store, ...options }, app))
  app.use((context, next) => {
    if (context.path === '/login') context.session.user = 'ann'
    if (!context.session.user) context.throw(401)
    if (context.path === '/events') return next()
    if (context.path === '/logout') context.session = null
    context.status = 200
  })
  const nodeHandler = require('resumable-bus/node').toNodeHandler((request) =>
    sseResponse(bus, request, { signal: logout.signal }),
  )
  printed({ app, bus, nodeHandler, serveSse: serveUntilLogout })
  app.listen(0, '127.0.0.1')
}

const apps = { express, passport: () => express(require('passport')), fastify, hono, koa }
apps[process.argv[2]]()

// Manual: README.md in this folder
// A stand-in for your accounts, session store and login routes.
import { DatabaseSync } from 'node:sqlite'
import express from 'express'
import session, { type SessionData } from 'express-session'
import { disconnectUser } from 'resumable-bus'
import { idOf } from './routes.ts'

type Login = { user?: { id: string } }

export const passwords = new Map([
  ['alice', 'demo'],
  ['bob', 'demo'],
])

const db = new DatabaseSync('sessions.db')
db.exec('create table if not exists logins (id text primary key, json text not null)')

type Done<Result = void> = (error: unknown, result?: Result) => void

/** express-session takes errors in the callback. */
function respond<Result>(done: Done<Result> | undefined, query: () => Result) {
  Promise.resolve()
    .then(query)
    .then((result) => done?.(null, result), done ?? console.error)
}

class SqliteStore extends session.Store {
  get(id: string, done: Done<SessionData | null>) {
    respond(done, () =>
      JSON.parse(`${db.prepare('select json from logins where id = ?').get(id)?.json ?? null}`),
    )
  }
  set(id: string, data: SessionData, done?: Done) {
    respond(done, () => void db.prepare('replace into logins values (?, ?)').run(id, JSON.stringify(data)))
  }
  destroy(id: string, done?: Done) {
    respond(done, () => void db.prepare('delete from logins where id = ?').run(id))
  }
}

export const sessionMiddleware: express.RequestHandler[] = [
  session({
    store: new SqliteStore(),
    secret: 'demo',
    resave: false,
    saveUninitialized: false,
    cookie: { sameSite: 'strict' },
  }),
  (req, _res, next) => {
    Object.assign(req, { user: (req.session as Login).user })
    next()
  },
]

const form = `<!doctype html><meta name="viewport" content="width=device-width"><title>Log in</title>
<form method="post"><input name="user" placeholder="User"> <input name="password" type="password" placeholder="Password"> <button>Log in</button></form>`

export const loginRoutes = express
  .Router()
  .get('/login', (_req, res) => res.send(form))
  .post('/login', express.urlencoded({ limit: 4096 }), (req, res, next) => {
    const { user, password } = req.body ?? {}
    if (!password || passwords.get(user) !== password)
      return res.status(401).send(`${form}Wrong user or password`)
    return req.session.regenerate((error) => {
      if (error) return next(error)
      Object.assign(req.session, { user: { id: user } })
      res.redirect('/')
    })
  })
  .post('/logout', (req, res, next) => {
    const userId = idOf(req)
    req.session.destroy((error) => {
      if (error) return next(error)
      disconnectUser(userId)
      res.redirect('/login')
    })
  })

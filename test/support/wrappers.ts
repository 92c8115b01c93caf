/** The Proxies through which applications export a database client. */

// biome-ignore lint/suspicious/noExplicitAny: a Proxy forwards anything.
type Method = (...args: any[]) => unknown
type Wrap = <Client extends object>(client: Client) => Client

function forward<Client extends object>(target: object, client: Client, wrap: (method: Method) => Method) {
  return new Proxy(target, {
    get(_, name) {
      const value: unknown = Reflect.get(client, name)
      return typeof value === 'function' ? wrap(value as Method) : value
    },
  }) as Client
}

export const lazilyBound: Wrap = (client) => forward({}, client, (method) => method.bind(client))

/** Native clients work only through these, since their methods refuse a Proxy as `this`. */
export const BINDING_WRAPPERS: [string, Wrap][] = [
  ['is lazy and binds', lazilyBound],
  ['binds', (client) => forward(client, client, (method) => method.bind(client))],
  [
    'is lazy and wraps',
    (client) =>
      forward(
        {},
        client,
        (method) =>
          (...args) =>
            method.apply(client, args),
      ),
  ],
]

export const WRAPPERS: [string, Wrap][] = [
  ...BINDING_WRAPPERS,
  ['is lazy', (client) => forward({}, client, (method) => method)],
  [
    'passes itself as `this`',
    (client) =>
      forward(
        client,
        client,
        (method) =>
          function (this: unknown, ...args) {
            return method.apply(this, args)
          },
      ),
  ],
]

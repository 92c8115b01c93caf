export const online = {
  initial: /** @type {string[]} */ ([]),
  /** @type {(users: string[], event: { type: string, data: string }) => string[]} */
  reduce(users, { type, data }) {
    return type === 'joined' ? [...users, data] : users.filter((user) => user !== data)
  },
}

/* Keeps passwords and events out of the errors that enter from a client library, since those get printed and logged. */

/** Redis repeats the arguments of a command that it lacks, and `ioredis` a message that it does not expect. */
const QUOTED = /(,? with args beginning with| Last reply):.*/s

/** Where the libraries put the error that they wrap. */
const NESTED = ['cause', 'lastNodeError', 'originalError', 'socketError', 'errors']

/** Removes a command's arguments from an error and its causes. Edits them in place, so that they keep their classes. */
export function redact(error: unknown): unknown {
  const errors = new Set([error])
  for (const each of errors) {
    const fields = Object(each)
    const quoted = QUOTED.exec(String(fields.message))?.[0]
    if (quoted) {
      for (const name of ['stack', 'message']) Reflect.set(fields, name, fields[name]?.replace(quoted, ''))
    }
    // Replaced, since the array still belongs to a command of `ioredis`.
    if (fields.command?.args) Reflect.set(fields, 'command', { name: fields.command.name, args: [] })
    for (const nested of NESTED.flatMap((name) => fields[name] ?? [])) errors.add(nested)
  }
  return error
}

/* The private fields of Node's sockets and responses that this package uses. Each is optional, since other runtimes may lack it. */

interface PrivateSocket {
  readonly _httpMessage?: object | null
  readonly _handle?: { readonly writeQueueSize?: number } | null
  resetAndClosing?: boolean
}

/** The response that the socket is sending now. */
export function responseOn(socket: object | undefined): object | undefined {
  return (socket as PrivateSocket | undefined)?._httpMessage ?? undefined
}

/** A large write leaves piece by piece, which only the handle knows. Node's own idle timeout asks it, too. */
export function queuedBytesOf(socket: object | null): number {
  return (socket as PrivateSocket | null)?._handle?.writeQueueSize ?? 0
}

/** Makes `destroy` send a TCP reset. `resetAndDestroy` would first end a socket that is still writable. */
export function resetOnDestroy(socket: object): void {
  ;(socket as PrivateSocket).resetAndClosing = true
}

/** Whether the head that was sent is known to lack this media type. In HTTP/1, `getHeader` misses what was passed to `writeHead`. */
export function wasSentWithoutType(res: object, type: string): boolean {
  const { _header, stream } = res as { _header?: string | boolean; stream?: { sentHeaders?: object } }
  // In HTTP/2, `_header` is only a flag.
  const head = stream?.sentHeaders ?? _header
  return !!head && head !== true && !JSON.stringify(head).toLowerCase().includes(type)
}

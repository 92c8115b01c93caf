import { publish, subscribe } from './context-scenario.mjs'

function respond({ url }) {
  if (url.endsWith('/publish')) return Response.json(publish())
  subscribe()
  return new Response()
}

export class Room {
  fetch(request) {
    return respond(request)
  }
}

export default {
  fetch: (request, env) =>
    request.url.includes('/room/')
      ? env.ROOM.get(env.ROOM.idFromName('room')).fetch(request)
      : respond(request),
}

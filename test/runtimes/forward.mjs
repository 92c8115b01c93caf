// Deno: shuts down an app with a forwarded stream after a garbage collection. It exits only if the stream ends on both hops.

const serve = (handler) => Deno.serve({ hostname: '127.0.0.1', port: 0, onListen() {} }, handler)
const start = (controller) => controller.enqueue(new TextEncoder().encode('data: 1\n\n'))
const api = serve(() => new Response(new ReadableStream({ start })))

const recipe = await Deno.readTextFile('node_modules/resumable-bus/examples/recipes/forward.ts')
const source = recipe.replace(':4000', `:${api.addr.port}`)
const { forward } = await import(`data:application/typescript,${encodeURIComponent(source)}`)
const stop = new AbortController()
const app = serve((request) => forward(request, 'ada', stop.signal))

const response = await fetch(`http://127.0.0.1:${app.addr.port}`)
const outcome = response.text().then(
  () => 'complete',
  () => 'cut',
)
for (let round = 0; round < 3; round++) {
  await new Promise((resolve) => setTimeout(resolve))
  gc()
}
stop.abort()
await Promise.all([app.shutdown(), api.shutdown()])
console.log(response.status, await outcome)

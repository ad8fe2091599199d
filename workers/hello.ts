import type { TaskContext } from 'aries'

/** `GET /hello`: returns a greeting, as JSON if the client accepts it. */
export default function hello(request: Request, ctx: TaskContext): Response {
  const greeting = `hello from ${ctx.node}`
  if (request.headers.get('accept')?.includes('application/json')) {
    return Response.json({ greeting, node: ctx.node })
  }
  return new Response(`${greeting}\n`, { headers: { 'content-type': 'text/plain; charset=utf-8' } })
}

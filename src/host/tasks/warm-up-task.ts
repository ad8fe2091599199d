/** The task of `warm-up.ts`. It uses what most tasks use. */
export default async function warmUp(request: Request): Promise<Response> {
  const { pathname } = new URL(request.url)
  return Response.json({ pathname, host: request.headers.get('host'), body: await request.json() })
}

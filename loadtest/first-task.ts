/** The task of `bench-first-tasks.ts`. It uses what most tasks use. */
export default async function greet(request: Request): Promise<Response> {
  const { searchParams } = new URL(request.url)
  const { name } = (await request.json()) as { name: string }
  return Response.json({ name, n: searchParams.get('n'), agent: request.headers.get('user-agent') })
}

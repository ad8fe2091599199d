import { writeFileSync } from 'node:fs'

/** A task that waits like a good one, until it is asked to loop for ever; `file`: made as it begins to. */
export default async (request: Request): Promise<Response> => {
  const query = new URL(request.url).searchParams
  const file = query.get('file')
  if (file !== null) {
    writeFileSync(file, '')
    for (;;);
  }
  await new Promise((resolve) => setTimeout(resolve, Number(query.get('ms') ?? 0)))
  return new Response('waited')
}

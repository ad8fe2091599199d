/** What the four kinds share. The benchmark changes `RELEASE` for its deploy. */
export const RELEASE = 1

/** A POST gets an event stream, and a GET a download. */
export function headersOf(method) {
  return { 'content-type': method === 'POST' ? 'text/event-stream' : 'application/octet-stream' }
}

/** The parts of an answer, evenly spread over its time. `tokenOf` gives the text of each. */
export async function* partsOf(query, tokenOf = async (n) => `${query.get('id')} ${n}`) {
  const beganMs = Date.now()
  for (let n = 0; n < Number(query.get('tokens')); n++) {
    const waitMs = beganMs + n * Number(query.get('pauseMs')) - Date.now()
    if (waitMs > 0) await new Promise((resolve) => setTimeout(resolve, waitMs))
    yield new TextEncoder().encode(`data: ${await tokenOf(n)}\n\n`)
  }
}

/** A request without `tokens` is a short one. */
export function respond(request, tokenOf) {
  const query = new URL(request.url).searchParams
  if (!query.has('tokens')) return new Response(`release ${RELEASE}`)
  const body = ReadableStream.from(partsOf(query, tokenOf))
  return new Response(body, { headers: headersOf(request.method) })
}

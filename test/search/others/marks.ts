/** Marks tell whose bytes these are. */

export const MARKS = /mark-\d+-\d+-end/g

/** Without `serial`, the mark of the user. */
export function markOf(user: number, serial = 0): string {
  return `mark-${user}-${serial}-end`
}

/** At least `bytes` of whole copies. */
export function filled(text: string, bytes: number): string {
  return text.repeat(Math.ceil(bytes / text.length))
}

/** What a target has got. */
export interface Seen {
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  /** Of the PROXY header. */
  readonly address?: string | undefined
  /** The mark of the request that logged the connection in. */
  readonly login?: string | undefined
}

export const REPORT = /report<(\w+) (\S+?)>/

/** Tasks and workers cannot ask the judge, so they tell the client what they have got. */
export function reportOf(target: string, request: Request, body = ''): string {
  const headers = Object.fromEntries(request.headers)
  const seen: Seen = { url: request.url, headers, body: [...new Set(body.match(MARKS))].join() }
  return `report<${target} ${encodeURI(JSON.stringify(seen))}>`
}

export async function echo(target: string, request: Request): Promise<Response> {
  const report = reportOf(target, request, await request.text().catch(() => ''))
  const mark = request.headers.get('x-mark')!
  const page = filled(mark, Number(request.headers.get('x-reply-bytes')))
  return new Response(page, { headers: { 'x-report': report, 'set-cookie': mark } })
}

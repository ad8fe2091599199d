/** What tests of logins share. */

import { randomBytes, scryptSync } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { sharedFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import type { Teardown } from '../../helpers/teardown.ts'

/** In the format of `aries hash-password`, and as cheap as a hash may be. */
export function hash(password: string): string {
  const salt = randomBytes(16)
  const key = scryptSync(password, salt, 32, { N: 16, r: 1, p: 1 })
  const parts = [salt, key].map((bytes) => bytes.toString('base64').replaceAll('=', ''))
  return `$scrypt$ln=4,r=1,p=1$${parts.join('$')}`
}

export function basic(user: string, password: string): { authorization: string } {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` }
}

/** The `upstreams` of a route: one that answers with the headers about the user that it got. */
export async function userEcho(t: Teardown): Promise<string[]> {
  const { url } = await serve(t, async (req, res) => {
    const { authorization: sent, ...headers } = req.headers
    const authorization = sent?.startsWith('Aries-Login ') ? undefined : sent
    const names = Object.entries(headers).filter(([name]) => /user|groups|mail/.test(name))
    const { length } = await buffer(req)
    const body = length > 0 ? { length, ...req.trailers } : {}
    res.end(JSON.stringify({ authorization, ...Object.fromEntries(names), ...body }))
  })
  return [url]
}

/** A front with these routes, and requests to it by their headers. */
export async function frontWith(routes: readonly object[]) {
  const front = await sharedFront({ routes })
  const ask = (path: string, headers: Record<string, string> = {}, body?: string) =>
    front.ask(path, { headers, body })
  return { front, port: front.port, ask }
}

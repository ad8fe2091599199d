/** What a request says, whatever protocol carries it. */
import { type Case, type Rules, USERS } from './case.ts'
import { FAR_MS, HOST, passwordOf, tokenOf } from './credentials.ts'
import { addressesOf, type Sent } from './judge.ts'
import { filled, markOf } from './marks.ts'

export interface Message {
  readonly method: string
  readonly path: string
  readonly headers: Record<string, string>
  readonly body: string
}

/** `tokenEndMs`: of brief tokens. */
export function messageOf(sent: Sent, one: Case, rules: Rules, tokenEndMs: number): Message {
  const { mark, credentials, client, replyBytes = 1, accepts } = sent
  const { user } = client
  const isFile = one.routes[sent.route]?.target === 'files'
  // A stored reply is only for a request with the same path, body and credentials.
  const isCommon = sent.path === 'common' || sent.key !== undefined
  const cookies = [`cart=${isCommon ? markOf(user) : mark}`]
  const headers: Record<string, string> = { 'x-mark': mark, 'x-reply-bytes': String(replyBytes) }
  if (sent.key) headers['idempotency-key'] = `order-${sent.key}`
  if (accepts === 'range') headers['range'] = 'bytes=0-99,200-'
  else if (accepts) headers['accept-encoding'] = accepts

  const login = credentials === 'none' ? undefined : rules.locks[sent.route]?.login
  const password = passwordOf(user, sent.secrets)
  if (credentials === 'windows')
    headers['authorization'] = `${user % 2 ? 'NTLM' : 'Negotiate'} ${mark}`
  else if (login === 'basic') headers['authorization'] = `Basic ${btoa(`user${user}:${password}`)}`
  else if (login === 'forward') cookies.push(`session=${password}`)
  else if (login === 'jwt') {
    const token = tokenOf(user, sent.secrets, credentials === 'brief' ? tokenEndMs : FAR_MS)
    if (credentials === 'cookie') cookies.push(`token=${token}`)
    else headers['authorization'] = `Bearer ${token}`
  }
  headers['cookie'] = cookies.join('; ')

  const chain = client.via === 'proxy' ? [addressesOf(user)[client.family ? 2 : 1]] : []
  if (sent.poses) {
    const other = (user + 1) % USERS.length
    for (const name of ['x-user', 'x_user', 'x-subject']) headers[name] = `user${other}`
    headers['x-forwarded-host'] = `${mark}.test`
    headers['forwarded'] = `for=${addressesOf(other)[1]};host=${mark}.test`
    chain.unshift(addressesOf(other)[1])
  }
  if (chain.length > 0) headers['x-forwarded-for'] = chain.join(', ')

  const name = `r${sent.route}`
  const spellings = {
    common: name,
    capital: name.toUpperCase(),
    encoded: `%72${sent.route}`,
    dots: `version/../${name}`,
    slashes: `/${name}`,
    parameter: `${name};x`,
  }
  const rest = isFile ? `${user}-${replyBytes}.txt` : isCommon ? 'page' : `${mark}?${mark}`
  // A server that loses the end of a request reads this as the next one.
  const inner = `GET /inner/${mark} HTTP/1.1\r\nHost: ${HOST}\r\n\r\n`
  const body = isCommon || isFile || sent.offer ? '' : filled(inner, sent.bodyBytes ?? 0)
  const method = body === '' || sent.framing === 'body in a GET' ? 'GET' : user % 2 ? 'POST' : 'PUT'
  return { method, path: `/${spellings[sent.path ?? 'common']}/k/${rest}`, headers, body }
}

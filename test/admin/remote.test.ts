/** Requests to the admin port of another machine, from addresses that a test on loopback cannot have. */

import { createServer, type IncomingHttpHeaders, type Server, type ServerResponse } from 'node:http'
import { createServer as createTcpServer } from 'node:net'
import t, { type Test } from 'tap'
import { Guard } from '../../src/admin/guard.ts'
import { OPERATIONS, type OperationName } from '../../src/admin/operations.ts'
import { adminTokens, tlsKeysOf } from '../../src/base/keys.ts'
import { AdminClient } from '../../src/cli/admin/client.ts'
import { adminSchema } from '../../src/config/schema/members.ts'
import type { Config } from '../../src/config/schema.ts'
import { acceptTls } from '../../src/net/member-tls.ts'
import type { AdminTerms } from '../../src/wire/admin-connector.ts'
import { listen } from '../helpers/servers.ts'

const KEY = 'a key that is long enough'
const SHOWN = { 'aries-auth': adminTokens([KEY])[0]! }

interface Asks {
  readonly from?: string
  readonly headers?: IncomingHttpHeaders
  readonly terms?: Partial<Config['admin']>
  readonly encryption?: Config['encryption']
  readonly encrypted?: boolean
}

/** The challenges to somebody who is refused; undefined: the request is let in. */
function refusal(name: OperationName, asks: Asks): string[] | undefined {
  const { from = '10.0.0.9', encryption, encrypted = true } = asks
  const terms = { admin: { ...adminSchema.parse(undefined), ...asks.terms }, encryption }
  const guard = new Guard({ terms: () => terms, keys: () => [KEY], isMember: () => false })
  const challenges: string[] = []
  const response = {
    setHeader: (name: string, value: string | string[]) =>
      challenges.push(`${name}: ${[value].flat().map((each) => each.split(' ')[0])}`),
  } as unknown as ServerResponse
  const headers = { host: '127.0.0.1:7300', ...asks.headers }
  const socket = { remoteAddress: from, ...(encrypted && { encrypted }) } as never
  try {
    guard.admit(OPERATIONS[name], { headers, httpVersion: '1.1', socket }, response)
    return undefined
  } catch (error) {
    t.match(error, { code: 'ARIES_E_UNAUTHORIZED' })
    return challenges
  }
}

const BY_KEY = ['www-authenticate: Bearer']

t.test('with a key, other machines show its token', async (t) => {
  for (const name of ['page', 'cluster', 'keys', 'checkpoint', 'drain'] as const) {
    t.strictSame(refusal(name, {}), BY_KEY, name)
    t.notOk(refusal(name, { headers: SHOWN }))
    for (const from of ['127.0.0.1', '127.8.0.1', '::1', '::ffff:127.0.0.1']) {
      const isList = name !== 'checkpoint' && name !== 'drain'
      t.strictSame(refusal(name, { from }), isList ? undefined : BY_KEY, from)
    }
  }
  t.strictSame(refusal('jobs', { from: '127.0.0.1' }), BY_KEY, 'jobs ask it of all')
})

t.test('others may only use the public API without TLS', async (t) => {
  const encrypted = false
  const headers = { authorization: `Bearer ${adminTokens([KEY])[0]}` }
  t.ok(refusal('cluster', { headers, encrypted }))
  t.equal(refusal('cluster', { headers }), undefined)
  t.equal(refusal('cluster', { headers, encrypted, encryption: 'preferred' }), undefined)
  t.equal(refusal('cluster', { encrypted, from: '127.0.0.1' }), undefined)
  t.equal(refusal('metrics', { encrypted }), undefined)
  t.ok(refusal('metrics', { encrypted, terms: { open: [] } }))
})

/** Reaches this machine, but is no loopback address. */
const HOST = '0.0.0.0'

/** An admin port that says whether it was asked plainly. Without `keys`, it speaks no TLS. */
async function start(t: Test, keys?: readonly string[]) {
  const asked: string[] = []
  const server: Server = createServer(({ socket }, response) => {
    asked.push('encrypted' in socket ? 'encrypted' : 'plain')
    response.end('{}')
  })
  if (keys) acceptTls(server, { tlsKeys: tlsKeysOf(keys) })
  const { port } = await listen(t, server)
  const ask = async (terms: AdminTerms, host = HOST): Promise<unknown> => {
    const client = new AdminClient(`${host}:${port}`, async () => terms)
    t.teardown(() => client.close())
    return client.call('cluster')
  }
  return { ask, asked }
}

t.test('commands encrypt their calls, with any accepted key', async (t) => {
  const { ask, asked } = await start(t, ['new', 'old'])
  await ask({ keys: ['old'] })
  await ask({ keys: ['older', 'new'] })
  await ask({ keys: ['old'] }, '127.0.0.1')
  t.same(asked, ['encrypted', 'encrypted', 'encrypted'])
  await t.rejects(ask({ keys: ['another'] }), { message: /it has another cluster key/ })
})

t.test('a port of another machine that speaks no TLS never gets the token', async (t) => {
  const { ask, asked } = await start(t)
  await t.rejects(ask({ keys: ['old'] }), { message: /it speaks no TLS/ })
  t.same(asked, [])
})

t.test('a silent server does not block a command', async (t) => {
  const { port } = await listen(t, createTcpServer())
  const client = new AdminClient(`${HOST}:${port}`, async () => ({ keys: ['a key'] }))
  t.teardown(() => client.close())
  await t.rejects(client.call('cluster'), { message: /the connection timed out/ })
})

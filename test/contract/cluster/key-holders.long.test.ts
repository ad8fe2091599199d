/** Who gets the reply to a request with an `Idempotency-Key` again. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import t from 'tap'
import { Agent, request } from 'undici'
import { startAries } from '../../helpers/aries.ts'
import { Authority } from '../../helpers/authority.ts'
import { TestCluster } from '../../helpers/cluster.ts'

const REFUSED = 'ARIES_E_KEY_REUSED'
const worker = join(import.meta.dirname, 'fixtures/tokens.ts')
const task = join(import.meta.dirname, 'fixtures/tokens-task.ts')
const tlsFile = (name: string): string =>
  join(import.meta.dirname, '../../front/fixtures/tls', name)

const { publicKey, privateKey } = await generateKeyPair('ES256')
const keys = [await exportJWK(publicKey)]
/** A session is `user.number`. */
const provider = createServer((req, res) => {
  const user = /session=(\w+)/.exec(req.headers.cookie ?? '')?.[1] ?? ''
  res.writeHead(200, { 'remote-user': user, 'remote-groups': 'staff' })
  res.end(JSON.stringify({ keys }))
})
await once(provider.listen(0, '127.0.0.1').unref(), 'listening')
const url = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`
const hash = (await startAries(['hash-password'], { input: 'pw' }).ended).stdout.trim()
const basic = { basic: { users: { ann: hash, bob: hash } } }
const folder = t.testdir()
const authority = new Authority(folder)
const cluster = await TestCluster.start({
  nodes: 1,
  tls: {
    certificates: [{ cert: tlsFile('shop.pem'), key: tlsFile('shop.key') }],
    clientAuth: { ca: join(folder, 'ca.crt'), verify: 'optional' },
  },
  routes: [
    { path: '/open/:key', worker },
    { path: '/basic/:key', worker, auth: basic },
    { path: '/task/*', task, auth: basic },
    {
      path: '/jwt/:key',
      worker,
      auth: { jwt: { jwks: url, anyIssuer: true, audience: 'shop', cookie: 'id' } },
    },
    { path: '/named/:key', worker, auth: { forward: { url, headers: ['Remote-User'] } } },
    { path: '/group/:key', worker, auth: { forward: { url, headers: ['Remote-Groups'] } } },
  ],
})
t.teardown(() => cluster.stop())

type Sender = Record<string, string> & { readonly cert?: string; readonly key?: string }

/** What each sender gets for the same request with the same key, one after the other. */
async function answers(path: string, ...senders: Sender[]): Promise<string[]> {
  const all: string[] = []
  for (const { cert, key, ...headers } of senders) {
    const ca = readFileSync(tlsFile('ca.pem'))
    const dispatcher = new Agent({ connect: { ca, servername: 'shop.example', cert, key } })
    const answer = await request(cluster.url.replace('http', 'https') + path, {
      dispatcher,
      method: 'POST',
      headers: { 'idempotency-key': 'first', ...headers },
    })
    const text = await answer.body.text()
    all.push(answer.statusCode === 422 ? JSON.parse(text).error.code : text)
    await dispatcher.close()
  }
  return all
}

const ann = { authorization: `Basic ${btoa('ann:pw')}` }
const bob = { authorization: `Basic ${btoa('bob:pw')}` }

t.test('users with passwords have keys of their own', async (t) => {
  const posing = { ...bob, 'aries-holder': ';', cookie: 'seen=1' }
  t.same(await answers('/basic/a', ann, bob, ann, posing), ['1', '2', '1', '2'])
})

t.test('a renewed token has the keys of its subject', async (t) => {
  const token = (claims: object): Promise<string> =>
    new SignJWT({ aud: 'shop', jti: crypto.randomUUID(), ...claims })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime('1h')
      .sign(privateKey)
  const bearer = async (claims: object) => ({ authorization: `Bearer ${await token(claims)}` })
  const [first, other] = [await bearer({ sub: 'ann' }), await bearer({ sub: 'bob' })]
  const renewed = { cookie: `id=${await token({ sub: 'ann' })}` }
  t.same(await answers('/jwt/b', first, other, renewed), ['1', '2', '1'])
  const nameless = await bearer({})
  t.same(await answers('/jwt/c', nameless, await bearer({}), nameless), ['1', REFUSED, '1'])
})

t.test('a service names the user, and a group is no name', async (t) => {
  const sessions = ['ann.1', 'bob.1', 'ann.2', 'ann.1'].map((id) => ({ cookie: `session=${id}` }))
  t.same(await answers('/named/d', ...sessions), ['1', '2', '1', '1'])
  t.same(await answers('/group/e', ...sessions), ['1', REFUSED, REFUSED, '1'])
})

t.test('a renewed certificate has the keys of its subject', async (t) => {
  const issue = (name: string, names = '') =>
    authority.issue(names, ['-days', '1', '-subj', `/CN=${name}`])
  const all = [issue('ann'), issue('bob'), issue('ann'), issue('ann', 'URI:spiffe://test/x'), {}]
  t.same(await answers('/open/f', ...all), ['1', '2', '1', REFUSED, REFUSED])
})

t.test('users who share a certificate or a password are known by their headers', async (t) => {
  const gateway = authority.issue('', ['-days', '1', '-subj', '/CN=gateway'])
  const behind = (shared: Sender) =>
    ['ann', 'bob', 'ann'].map((user) => ({ ...shared, 'x-auth-token': user }))
  t.same(await answers('/open/gateway', ...behind(gateway)), ['1', REFUSED, '1'])
  t.same(await answers('/basic/shared', ...behind(ann)), ['1', REFUSED, '1'])
  t.same(await answers('/named/renewed', ...behind({ cookie: 'session=ann' })), ['1', '1', '1'])
})

t.test("other credentials of the application's own login are refused", async (t) => {
  for (const name of ['authorization', 'x-api-key', 'cookie']) {
    const [one, other] = [{ [name]: 'one' }, { [name]: 'other' }]
    t.same(await answers(`/open/${name}`, one, other, {}, one), ['1', REFUSED, REFUSED, '1'], name)
  }
  t.same(await answers('/open/g', ann, { ...ann, cookie: 'seen=1' }), ['1', '1'])
  t.same(await answers('/open/h', {}, ann, {}), ['1', REFUSED, '1'])
})

t.test('a request that a task passes on keeps its user', async (t) => {
  t.same(await answers('/task/i', ann, bob, ann), ['1', '2', '1'])
})

t.test('a call with a key of the client is not answered for another user', async (t) => {
  t.same(await answers('/task/j?call=first', ann, bob, ann), ['1', REFUSED, '1'])
  t.same(await answers('/basic/k?via=l', ann, bob), ['1', REFUSED])
  t.same(
    await answers('/task/m?call=own', ann, bob),
    ['1', '1'],
    "the application's key is for all",
  )
})

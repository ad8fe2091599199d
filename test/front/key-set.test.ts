import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto'
import { mock } from 'node:test'
import t, { type Test } from 'tap'
import type { AriesError } from '../../src/base/errors.ts'
import { routeSchema } from '../../src/config/schema/routes.ts'
import { AuthClient } from '../../src/front/routes/auth-client.ts'
import { compileAuth } from '../../src/route/options/access.ts'
import { serve } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'
import { requestHead } from './stubs.ts'

const MINUTE_MS = 60_000

function keyOf(kid: string | undefined, modulusLength?: number) {
  const { publicKey, privateKey } = modulusLength
    ? generateKeyPairSync('rsa', { modulusLength })
    : generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const header = { alg: modulusLength ? 'RS256' : 'ES256', kid }
  return {
    jwk: { ...publicKey.export({ format: 'jwk' }), kid },
    token: tokenOf(header, privateKey),
  }
}

/** Without jose, which refuses to sign with short keys. */
function tokenOf(header: object, key: KeyObject): string {
  const signed = [header, { exp: 2 ** 32 }]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  const signature = sign('sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' })
  return `${signed}.${signature.toString('base64url')}`
}

type Key = ReturnType<typeof keyOf>

/** The login runs in this thread, because the clock of a shard cannot be moved. */
async function started(t: Test, keys: Key[]) {
  const provider = { keys, loads: 0, status: 200 as number | 'silent' }
  const { port } = await serve(t, (_, res) => {
    provider.loads += 1
    if (provider.status === 'silent') return
    res
      .writeHead(provider.status)
      .end(JSON.stringify({ keys: provider.keys.map(({ jwk }) => jwk) }))
  })
  const jwt = { jwks: `http://127.0.0.1:${port}`, timeoutMs: MINUTE_MS }
  const route = routeSchema.parse({ path: '/', respond: {}, auth: { jwt } })
  const auth = compileAuth(route.auth!, { http: new AuthClient(), shared: (Kind) => new Kind() })
  mock.timers.enable({ apis: ['Date'], now: Date.now() })
  t.teardown(() => mock.timers.reset())
  const ask = async ({ token }: Key): Promise<number> => {
    try {
      const { refusal } = await auth.check(requestHead('/', [`Authorization: Bearer ${token}`]))
      return refusal?.status ?? 200
    } catch (thrown) {
      return (thrown as AriesError).status
    }
  }
  return { provider, ask }
}

const [old, next] = [keyOf('old'), keyOf('next')]

t.test('refuses a withdrawn key at the first request after a quiet time', async (t) => {
  const { provider, ask } = await started(t, [old])
  t.equal(await ask(old), 200)
  provider.keys = [next]
  mock.timers.tick(10 * MINUTE_MS)
  t.same(await Promise.all([ask(old), ask(old), ask(next)]), [401, 401, 200])
  t.equal(provider.loads, 2)

  provider.status = 500
  mock.timers.tick(10 * MINUTE_MS)
  t.equal(await ask(next), 200, 'the last keys serve while the provider is down')
  Object.assign(provider, { status: 200, keys: [old] })
  mock.timers.tick(MINUTE_MS)
  t.equal(await ask(next), 401, 'and not when it is back')

  provider.status = 500
  mock.timers.tick(24 * 60 * MINUTE_MS)
  t.equal(await ask(old), 503, 'nor for more than a day')
})

t.test('requests of a busy route do not wait for a silent provider', async (t) => {
  const { provider, ask } = await started(t, [old])
  t.equal(await ask(old), 200)
  provider.status = 500
  mock.timers.tick(9 * MINUTE_MS)
  t.equal(await ask(old), 200)
  await until('it loads in the background', () => provider.loads === 2)
  t.equal(await ask(next), 503)
  provider.status = 'silent'
  mock.timers.tick(MINUTE_MS)
  t.equal(await ask(old), 200)
})

t.test('asks a failing provider once in 30 seconds', async (t) => {
  const { provider, ask } = await started(t, [old])
  const loadsFor = async (key: Key, status: number): Promise<number> => {
    mock.timers.tick(30_000)
    provider.loads = 0
    for (let i = 0; i < 5; i++) t.equal(await ask(key), status)
    return provider.loads
  }
  provider.status = 429
  t.equal(await loadsFor(old, 503), 2, 'the very first load has a second try')
  t.equal(await loadsFor(old, 503), 1)
  provider.status = 200
  t.equal(await loadsFor(old, 200), 1)
  t.equal(await loadsFor(next, 401), 1)
  provider.status = 429
  t.equal(await loadsFor(next, 503), 1)
  t.equal(await loadsFor(keyOf(undefined), 401), 1)
  t.equal(await loadsFor(old, 200), 0)
})

t.test(
  'refuses tokens of keys that are too short or damaged, and uses the other keys',
  async (t) => {
    const [short, long] = [keyOf('short', 1_024), keyOf(undefined, 2_048)]
    const damaged = { ...old, jwk: { ...old.jwk, x: 'AA' } }
    const { ask } = await started(t, [short, long, damaged])
    t.same([await ask(short), await ask(damaged), await ask(long)], [401, 401, 200])
  },
)

t.test('loads a new key for tokens that do not name theirs', async (t) => {
  const keys = [1, 2, 3].map(() => keyOf(undefined))
  const { provider, ask } = await started(t, keys.slice(0, 2))
  t.same(await Promise.all(keys.map(ask)), [200, 200, 401])
  provider.keys = keys
  mock.timers.tick(MINUTE_MS)
  t.same(await Promise.all(keys.map(ask)), [200, 200, 200])
})

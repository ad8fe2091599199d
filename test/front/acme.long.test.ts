import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import t from 'tap'
import { keyId } from '../../src/base/keys.ts'
import { realWorld, type World } from '../../src/base/world.ts'
import { orderCertificate } from '../../src/front/acme/authority.ts'
import { Front } from '../../src/front/front.ts'
import { certificateOf, lacksPebble, PEBBLE_CA, startPebble } from '../helpers/pebble.ts'
import { freePorts } from '../helpers/ports.ts'
import { serve } from '../helpers/servers.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { tlsFile } from '../helpers/tls.ts'
import { until } from '../helpers/until.ts'
import { log, StubMembership, testConfig } from './stubs.ts'

const MINUTE_MS = 60_000

setDefaultCACertificates([...getCACertificates(), readFileSync(PEBBLE_CA, 'utf8')])

/** The wall clock can be set forward. */
function worldOf(clock: { aheadMs: number }): World {
  const wallMs = (): number => Date.now() + clock.aheadMs
  return { ...realWorld, clock: { ...realWorld.clock, wallMs } }
}

async function start(
  t: Teardown,
  init: { store: string; tls: number; http: number; acme: object; keys?: string[] },
) {
  const clock = { aheadMs: 0 }
  const { store, tls, http, acme, keys = [] } = init
  const config = testConfig({
    store: `sqlite:${store}`,
    ...(keys.length > 0 && { key: keys }),
    listeners: [{ http: `127.0.0.1:${tls}`, tls: { acme } }, { http: `127.0.0.1:${http}` }],
    routes: [{ path: '/*', respond: { status: 404 } }],
  })
  const waitLimits = () => ({ finishLeftMs: config.finishTimeoutMs })
  const deps = { log, world: worldOf(clock), membership: new StubMembership(), waitLimits }
  const front = new Front(deps, { config, id: 'f1' })
  await front.start()
  t.teardown(() => front.stop())
  return { front, clock, config }
}

t.test('certificates are obtained, kept and renewed', { skip: lacksPebble }, async (t) => {
  const [tls, http] = (await freePorts(2)) as [number, number]
  const directory = await startPebble(t, { tls, http })
  const store = join(t.testdir(), 'aries.db')
  const acme = {
    domains: ['shop.example', 'www.shop.example'],
    email: 'me@shop.example',
    directory,
  }
  const { front } = await start(t, { store, tls, http, acme })
  t.equal(await certificateOf(tls, 'shop.example'), undefined, 'there is none yet')
  await until('both domains have one', async () => {
    const found = await Promise.all(acme.domains.map((name) => certificateOf(tls, name)))
    return found.every((each, i) => each?.name === `DNS:${acme.domains[i]}`)
  })
  t.same(front.certificateNotes(), [])
  const first = await certificateOf(tls, 'shop.example')
  const untilMs = front.certificates.ends()[0]!.untilMs

  await front.stop()
  const { front: next, clock } = await start(t, { store, tls, http, acme })
  t.same(await certificateOf(tls, 'shop.example'), first, 'a front that starts has it at once')
  clock.aheadMs = (untilMs - Date.now()) * 0.7
  await until('it is renewed', async () => {
    const found = await certificateOf(tls, 'shop.example')
    return found !== undefined && found.serial !== first?.serial
  })
  // Otherwise the new certificate is due, too.
  clock.aheadMs = 0
  t.same(
    next.acmeFailures().map(({ times }) => times),
    [0, 0],
  )
})

t.test('private keys in the store are encrypted', { skip: lacksPebble }, async (t) => {
  const [tls, http] = (await freePorts(2)) as [number, number]
  const directory = await startPebble(t, { tls, http })
  const store = join(t.testdir(), 'aries.db')
  const init = { store, tls, http, acme: { domains: ['shop.example'], directory } }
  /** Whether the notes of both the certificate and the account have the text. */
  const has = (text: string): boolean => {
    using db = new DatabaseSync(store, { readOnly: true, timeout: 5_000 })
    const notes = db.prepare("SELECT * FROM aries_meta WHERE name LIKE 'front acme%'").all()
    return notes.filter((note) => JSON.stringify(note).includes(text)).length === 2
  }
  const plain = await start(t, init)
  const serial = async (): Promise<string | undefined> =>
    (await certificateOf(tls, 'shop.example'))?.serial
  await until('it has one', async () => (await serial()) !== undefined)
  const first = await serial()
  t.equal(has('PRIVATE KEY'), true, 'without a key of the cluster they are not')
  await plain.front.stop()

  const { front, config } = await start(t, { ...init, keys: ['the old key'] })
  t.equal(await serial(), first)
  const [old, next] = ['the old key', 'the new key'].map((key) => `sealed ${keyId(key)} `)
  await until('it is sealed', () => has(old!))
  await front.setConfig({ ...config, keys: ['the new key', 'the old key'] })
  t.equal(has(next!), true, 'before the old key is removed')
  await front.stop()

  // Release 0.3.0 encrypted only the certificates.
  using db = new DatabaseSync(store, { timeout: 5_000 })
  db.prepare("UPDATE aries_meta SET value = ? WHERE name LIKE 'front acme-account%'").run('a key')
  await start(t, { ...init, keys: ['the new key'] })
  t.equal(await serial(), first)
  await until('the account is sealed, too', () => has(next!))
})

t.test(
  'a failure is reported; the next attempt proves it over HTTP',
  { skip: lacksPebble },
  async (t) => {
    const [tls, http, closed] = (await freePorts(3)) as [number, number, number]
    const directory = await startPebble(t, { tls: closed, http })
    const store = join(t.testdir(), 'aries.db')
    const acme = { domains: ['shop.example'], directory }
    const { front, clock } = await start(t, { store, tls, http, acme })
    await until('it has failed', () => front.acmeFailures()[0]?.times === 1)
    t.match(front.certificateNotes(), [
      /^shop\.example has no certificate: .*tls-alpn-01.*; next attempt at \d{4}-\S+ \S+ UTC$/s,
    ])
    clock.aheadMs = 2 * MINUTE_MS
    await until('it has one', async () => (await certificateOf(tls, 'shop.example')) !== undefined)
    t.same(front.acmeFailures(), [{ domain: 'shop.example', times: 0 }])
  },
)

t.test('an external account, for an international name', { skip: lacksPebble }, async (t) => {
  const [tls, http] = (await freePorts(2)) as [number, number]
  const key = Buffer.from('a key of the authority').toString('base64url')
  const directory = await startPebble(t, { tls, http }, { mine: key })
  const acme = { domains: ['bücher.example'], directory, externalAccount: { id: 'mine', key } }
  await start(t, { store: join(t.testdir(), 'aries.db'), tls, http, acme })
  const shown = () => certificateOf(tls, 'xn--bcher-kva.example')
  await until('it has one', async () => (await shown()) !== undefined)
  t.equal((await shown())?.name, 'DNS:xn--bcher-kva.example')
})

t.test('a request whose nonce is rejected is sent again', async (t) => {
  const problems = ['badNonce', 'unauthorized']
  const { url } = await serve(t, (request, response) => {
    response.setHeader('replay-nonce', 'nonce').setHeader('content-type', 'application/json')
    if (request.method === 'POST') {
      const detail = problems.shift()
      response.statusCode = 400
      response.end(JSON.stringify({ type: `urn:ietf:params:acme:error:${detail}`, detail }))
    } else response.end(JSON.stringify({ newNonce: url, newAccount: url }))
  })
  const ordered = orderCertificate({
    directory: url,
    email: undefined,
    externalAccount: undefined,
    replaces: undefined,
    accountKey: readFileSync(tlsFile('shop.key'), 'utf8'),
    domain: 'shop.example',
    type: 'http-01',
    publish: async () => {},
    onRefusal: () => {},
  })
  await t.rejects(ordered, { message: 'unauthorized' })
})

t.test('an authority that cannot be reached is named, and asked again later', async (t) => {
  const [tls, http, closed] = (await freePorts(3)) as [number, number, number]
  const store = join(t.testdir(), 'aries.db')
  const acme = { domains: ['shop.example'], directory: `https://127.0.0.1:${closed}/dir` }
  const { front, clock } = await start(t, { store, tls, http, acme })
  await until('it has failed', () => front.acmeFailures()[0]?.times === 1)
  t.match(front.certificateNotes(), [
    `shop.example has no certificate: no response from 127.0.0.1:${closed}: connect ECONNREFUSED`,
  ])
  clock.aheadMs = 2 * MINUTE_MS
  await until('it has asked again', () => front.acmeFailures()[0]?.times === 2)
})

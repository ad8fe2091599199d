import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { Arrivals, probeOf } from '../../src/front/acme/arrivals.ts'
import { orderCertificate } from '../../src/front/acme/authority.ts'
import {
  afterFailure,
  challengeOf,
  isActive,
  isDue,
  issuedIn,
  parseNote,
  retryMsOf,
} from '../../src/front/acme/domain-note.ts'
import { NoteSeal } from '../../src/front/acme/note-seal.ts'
import { FrontNotes } from '../../src/front/acme/notes.ts'
import { fetchRenewal, formatRenewalId, renewalIdOf } from '../../src/front/acme/renewal-info.ts'
import { digestOf } from '../../src/wire/front-notes.ts'
import { serve } from '../helpers/servers.ts'
import { tlsFile } from '../helpers/tls.ts'
import { log, node, StubMembership } from './stubs.ts'

const MINUTE_MS = 60_000
const directory = 'https://ca.example/dir'
const fixture = (name: string): string => readFileSync(tlsFile(name), 'utf8')

t.test('a certificate is due when it is missing, late or of another authority', (t) => {
  const note = { issued: { cert: fixture('shop.pem'), key: fixture('shop.key'), directory } }
  const issued = issuedIn(note, 'shop.example')!
  const lateMs = issued.fromMs + (issued.untilMs - issued.fromMs) * 0.67
  t.equal(isDue({}, undefined, { directory, nowMs: 0, startedMs: 0 }), true)
  t.equal(isDue(note, issued, { directory, nowMs: issued.fromMs, startedMs: 0 }), false)
  t.equal(isDue(note, issued, { directory, nowMs: lateMs, startedMs: 0 }), true)
  t.equal(
    isDue(note, issued, { directory: 'https://other/', nowMs: issued.fromMs, startedMs: 0 }),
    true,
  )
  const told = { directory, startedMs: 0, renewalMs: issued.fromMs + 5 }
  t.equal(isDue(note, issued, { ...told, nowMs: issued.fromMs + 4 }), false)
  t.equal(
    isDue(note, issued, { ...told, nowMs: issued.fromMs + 5 }),
    true,
    'the authority says when',
  )
  const short = { ...issued, fromMs: 0, untilMs: 6 * 24 * 60 * MINUTE_MS }
  const dueOn = (day: number) =>
    isDue(note, short, { directory, nowMs: day * 24 * 60 * MINUTE_MS, startedMs: 0 })
  t.same([2.9, 3.1].map(dueOn), [false, true], 'one for six days is renewed after three')
  t.equal(issuedIn({ issued: { ...note.issued, key: 'x' } }, 'shop.example'), undefined)
  t.same(parseNote('{"issued'), {})
  t.end()
})

t.test('failures make the next attempt later, and change the proof', (t) => {
  const challenge = { domain: 'a', type: 'tls-alpn-01', cert: '', key: '' } as const
  const proving = { order: { front: 'f1', boot: 1, challenge } }
  const first = afterFailure(proving, { directory, atMs: 0, why: 'refused' })
  const second = afterFailure(first, { directory, atMs: 0, why: 'refused' })
  t.same(
    [first, second].map(challengeOf),
    ['http-01', 'http-01'],
    'no proof failed the second time',
  )
  t.same(
    [first, second].map(({ failed }) => failed?.times),
    [1, 2],
  )
  t.same(
    [1, 2, 3, 4, 50].map((times) => retryMsOf({ times, atMs: 0 }, 0) / MINUTE_MS),
    [1, 4, 16, 64, 24 * 60],
  )
  t.same(
    [1, 2, 3, 50].map((times) => retryMsOf({ times, atMs: 0 }, 1) / MINUTE_MS),
    [1, 4, 12, 12],
    'a front that starts after the failure tries earlier',
  )
  t.equal(retryMsOf({ times: 1, atMs: 5, untilMs: 5 + 30 * MINUTE_MS }, 9) / MINUTE_MS, 30)
  t.equal(retryMsOf({ times: 1, atMs: 5, untilMs: 1e15 }, 9) / MINUTE_MS, 7 * 24 * 60)
  const dueAt = (nowMs: number, of = directory) =>
    isDue(second, undefined, { directory: of, nowMs, startedMs: 0 })
  t.same([dueAt(3 * MINUTE_MS), dueAt(4 * MINUTE_MS)], [false, true])
  t.equal(dueAt(0, 'https://other/'), true, 'another authority is asked at once')
  t.equal(dueAt(-4 * MINUTE_MS), true, 'the clock of the other front was wrong')
  t.end()
})

t.test('asks the authority when to renew', async (t) => {
  // The example of RFC 9773 §4.1.
  const key = Buffer.from('69885B6B87464041E1B37B847BA0AE2CDE01C8D4', 'hex')
  t.equal(formatRenewalId(key, '87654321'), 'aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE')

  const suggestedWindow = { start: '2026-12-01T00:00:00Z', end: '2026-12-03T00:00:00Z' }
  const asked: unknown[] = []
  const server = await serve(t, (req, res) => {
    asked.push(req.url)
    const renewalInfo = `http://127.0.0.1:${server.port}/renewal-info`
    res.setHeader('retry-after', '7200')
    res.end(JSON.stringify(req.url === '/dir' ? { renewalInfo } : { suggestedWindow }))
  })
  const cert = fixture('shop.pem')
  const directory = `http://127.0.0.1:${server.port}/dir`
  const random = { ...realWorld.random, next: () => 0.5 }
  t.same(await fetchRenewal({ directory, cert }, { nowMs: 1_000, random }), {
    atMs: Date.parse('2026-12-02T00:00:00Z'),
    pollAtMs: 7_201_000,
  })
  t.same(asked, ['/dir', `/renewal-info/${renewalIdOf(cert)}`])
})

t.test('obeys Retry-After of the authority', async (t) => {
  const server = await serve(t, (_, res) => res.writeHead(429, { 'retry-after': '600' }).end('{}'))
  const waits: unknown[] = []
  const order = orderCertificate({
    directory: `http://127.0.0.1:${server.port}/dir`,
    email: undefined,
    externalAccount: undefined,
    replaces: undefined,
    accountKey: fixture('shop.key'),
    domain: 'shop.example',
    type: 'http-01',
    publish: async () => {},
    onRefusal: (waitMs) => waits.push(waitMs),
  })
  await t.rejects(order)
  t.equal(waits[0], 600_000)
})

t.test('an order lasts as long as the process that made it', (t) => {
  const order = { front: 'f2', boot: 7 }
  t.equal(isActive(order, node('f2', { boot: 7, state: 'suspect' }), 0), true)
  const unheard = node('f2', { boot: 0, state: 'unreachable' })
  t.equal(isActive(order, unheard, 0), true, 'it was not heard from yet')
  t.equal(isActive(order, unheard, MINUTE_MS), false)
  t.equal(isActive(order, node('f2', { boot: 8 }), 0), false)
  t.equal(isActive(order, node('f2', { boot: 7, state: 'unreachable' }), 0), false)
  t.equal(isActive(order, undefined, 0), false)
  t.end()
})

t.test('notes in a store of its own, which only its user reads', async (t) => {
  const file = join(t.testdir(), 'data/aries.db')
  const notes = new FrontNotes(
    { log, membership: new StubMembership() },
    { store: `sqlite:${file}` },
  )
  t.teardown(() => notes.close())
  t.same(await notes.changed({ a: '' }), {})
  t.equal(await notes.change({ name: 'a', text: '1' }), true)
  t.equal(await notes.change({ name: 'a', text: '1' }), true, 'a call whose answer was lost')
  t.equal(await notes.change({ name: 'a', text: '2' }), false)
  t.equal(await notes.change({ name: 'a', text: '2', before: '1' }), true)
  t.same(await notes.changed({ a: digestOf('1'), b: digestOf('1') }), { a: '2', b: null })
  t.same(await notes.changed({ a: digestOf('2') }), {})
  await t.rejects(notes.change({ name: 'a', text: 'x'.repeat(300_000) }), {
    code: 'ARIES_E_BAD_REQUEST',
  })
  t.equal(statSync(file).mode & 0o777, 0o600)
})

const NAME = 'acme shop.example'
const TEXT = '{"issued":{"key":"PRIVATE KEY ü"}}'
const withKeys = (...keys: string[]) => ({ keys })

t.test('a sealed note can be read with the key and its name only', async (t) => {
  const seal = new NoteSeal(withKeys('a key'))
  const sealed = seal.encrypt(NAME, TEXT)
  t.notMatch(sealed, /PRIVATE|issued/)
  t.equal(seal.decrypt(NAME, sealed), TEXT)
  t.equal(seal.decrypt('acme other.example', sealed), undefined)
  t.equal(new NoteSeal(withKeys('another key')).decrypt(NAME, sealed), undefined)
  t.equal(seal.decrypt(NAME, `${sealed.slice(0, -8)}AAAAAAA=`), undefined)
})

t.test('plain notes are read, and sealed unless encryption is only preferred', async (t) => {
  const seal = new NoteSeal({ keys: ['a key'], encryption: 'preferred' })
  t.equal(seal.decrypt(NAME, TEXT), TEXT)
  t.equal(seal.encrypt(NAME, TEXT), TEXT)
  t.equal(seal.isCurrent(TEXT), true)
  seal.terms = withKeys('a key')
  t.equal(seal.isCurrent(TEXT), false)
  t.equal(seal.isCurrent(seal.encrypt(NAME, TEXT)), true)
})

t.test(
  'while keys are replaced, a note is read with either and sealed with the first',
  async (t) => {
    const seal = new NoteSeal(withKeys('old'))
    const sealed = seal.encrypt(NAME, TEXT)
    seal.terms = withKeys('old', 'new')
    t.equal(seal.isCurrent(sealed), true)
    seal.terms = withKeys('new', 'old')
    t.equal(seal.isCurrent(sealed), false)
    t.equal(seal.decrypt(NAME, sealed), TEXT)
  },
)

t.test('a domain arrives once, and only after it has led elsewhere', async (t) => {
  const failed = afterFailure({}, { directory, atMs: 5, why: 'refused' })
  const probes = [probeOf('shop.example', failed)!]
  t.equal(probeOf('shop.example', {}), undefined, 'nothing is asked before a failure')
  const answers = [true, false, false, true, false, true]
  const arrivals = new Arrivals(async () => answers.shift()!)
  const arrived = []
  for (let nowMs = 0; nowMs < 2 * MINUTE_MS; nowMs += 5_000) {
    if (await arrivals.next(probes, nowMs)) arrived.push(nowMs)
  }
  t.same(arrived, [45_000])
  t.same(answers, [false, true], 'records that come and go cause no further order')
})

/** How members get the cluster key, and when they encrypt. */
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { connect } from 'node:net'
import { setTimeout as wait } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import t, { type Test } from 'tap'
import { AriesError, type ErrorCode } from '../../src/base/errors.ts'
import { credentialsFor, Tokens } from '../../src/base/keys.ts'
import { seededRandom } from '../../src/base/world.ts'
import { MemberCertificate } from '../../src/net/member-certificate.ts'
import {
  exchangeKeys,
  KeyExchangeServer,
  type KeyMessage,
} from '../../src/wire/keys/key-exchange.ts'
import {
  type Answer,
  type KeyHolder,
  mayCreateKey,
  searchKeys,
} from '../../src/wire/keys/key-search.ts'
import { Authority, type MemberFiles, mountFiles } from '../helpers/authority.ts'
import { listen } from '../helpers/servers.ts'

const KEY = 'the key of the cluster, with ümlauts'

interface Opened {
  readonly port: number
  readonly told: KeyMessage[]
}

async function open(t: Test, files: MemberFiles & { names?: string[] }): Promise<Opened> {
  const told: KeyMessage[] = []
  const certificate = new MemberCertificate(files)
  const door = new KeyExchangeServer(
    () => certificate,
    (message) => {
      told.push(message)
      return { cluster: 'test', keys: [KEY] }
    },
  )
  const server: Server = createServer()
  door.attach(server)
  return { port: (await listen(t, server)).port, told }
}

t.test('members with certificates of one authority give each other the keys', async (t) => {
  const authority = new Authority(t.testdir({ ca: {}, a: {}, b: {}, c: {} }))
  const member = (folder: string, names: string): MemberFiles =>
    mountFiles(`${t.testdirName}/${folder}`, { ...authority.issue(names), ca: authority.ca })
  const id = 'URI:spiffe://test/aries'
  const { port, told } = await open(t, member('a', id))
  const to = { host: '127.0.0.1', port }
  const own = new MemberCertificate(member('b', id))
  t.same(await exchangeKeys(to, own, { keys: ['another key of a cluster'] }), {
    cluster: 'test',
    keys: [KEY],
  })
  t.same(told, [{ cluster: undefined, keys: ['another key of a cluster'] }])

  const guest = { ...member('c', 'URI:spiffe://test/web'), names: ['spiffe://test/*'] }
  await t.rejects(exchangeKeys(to, new MemberCertificate(guest), { keys: [] }), {
    code: 'ARIES_E_CERTIFICATE',
    message:
      /refuses certificate .*tls\.crt: it is for spiffe:\/\/test\/web, and members are spiffe:\/\/test\/aries/,
  })
  const strict = { ...member('c', id), names: [id.slice(4), 'n1.test'] }
  t.same((await exchangeKeys(to, new MemberCertificate(strict), { keys: [] })).keys, [KEY])
  t.equal(told.length, 2, 'the other one was told nothing')
})

t.test('strangers learn nothing, and cost little', async (t) => {
  const authority = new Authority(t.testdir({ ca: {}, other: {}, a: {}, b: {} }).concat('/ca'))
  const other = new Authority(`${t.testdirName}/other`)
  const names = 'DNS:aries.test'
  const certified = { ...authority.issue(names), ca: authority.ca }
  // Whoever the authority knows is a member: the weakest setting.
  const files = { ...mountFiles(`${t.testdirName}/a`, certified), names: ['*'] }
  const { port, told } = await open(t, files)
  const to = { host: '127.0.0.1', port }

  const foreign = { ...other.issue(names), ca: other.ca + authority.ca }
  const stranger = new MemberCertificate(mountFiles(`${t.testdirName}/b`, foreign))
  await t.rejects(exchangeKeys(to, stranger, { keys: [] }), {
    code: 'ARIES_E_CERTIFICATE',
    message: /refuses certificate .*tls\.crt: it is not valid here/,
  })
  const trusting = { ...other.issue(names), ca: other.ca }
  const sceptic = new MemberCertificate(mountFiles(`${t.testdirName}/b`, trusting))
  await t.rejects(exchangeKeys(to, sceptic, { keys: [] }), {
    code: 'ARIES_E_CERTIFICATE',
    message: /the certificate of 127\.0\.0\.1:\d+ is refused: .*ca\.crt/,
  })

  let session: Buffer | undefined
  const ask = async (): Promise<string> => {
    const socket = connect(port, '127.0.0.1')
    socket.write('CONNECT aries-keys:0 HTTP/1.1\r\nHost: a\r\n\r\n')
    await once(socket, 'data')
    const secure = connectTls({
      socket,
      servername: 'aries',
      rejectUnauthorized: false,
      ...(session && { session }),
    })
    secure.on('session', (ticket) => {
      session = ticket
    })
    secure.on('error', () => undefined)
    secure.write('{"keys":[]}\n')
    let text = ''
    secure.on('data', (part) => {
      text += part
    })
    await once(secure, 'close')
    return text
  }
  t.match(await ask(), /ARIES_E_CERTIFICATE/, 'without a certificate')
  t.ok(session)
  t.notMatch(await ask(), KEY.slice(0, 10), 'the session of a refused client does not help')
  t.same(told, [])

  const answers = await Promise.all(
    Array.from({ length: 150 }, async () => {
      const socket = connect(port, '127.0.0.1')
      t.teardown(() => socket.destroy())
      socket.write('CONNECT aries-keys:0 HTTP/1.1\r\nHost: a\r\n\r\n')
      const [answer] = await once(socket, 'data')
      return String(answer).split(' ')[1]
    }),
  )
  t.ok(answers.filter((status) => status === '200').length <= 32)
  t.ok(answers.includes('429'))
})

const holder = (id: string): KeyHolder => ({ id, host: '127.0.0.1', port: 1 })

function failure(code: ErrorCode, cause?: string): AriesError {
  return new AriesError(code, 'no', cause === undefined ? {} : { cause: { code: cause } })
}

/** Members that all start now, without a network. */
class Starting {
  readonly #holders: readonly KeyHolder[]
  readonly #down: ReadonlySet<string>
  readonly #random = seededRandom(7)
  readonly #listening = new Set<string>()
  readonly #keys = new Map<string, string>()
  readonly makers: string[] = []
  /** When each member starts. */
  readonly startMs: Readonly<Record<string, number>> = {}
  /** Until an answer arrives, and until a member with a key serves. */
  delayMs = 0
  asked = 0

  constructor(count: number, down: readonly string[] = []) {
    this.#holders = Array.from({ length: count }, (_, i) => holder(`n${i + 1}`))
    this.#down = new Set(down)
  }

  async run(): Promise<ReadonlySet<string>> {
    const up = this.#holders.filter(({ id }) => !this.#down.has(id))
    await Promise.all(up.map(({ id }) => this.#start(id)))
    return new Set(up.map(({ id }) => this.#keys.get(id)!))
  }

  async #start(id: string): Promise<void> {
    await wait(this.startMs[id])
    const waiting = await searchKeys({
      id,
      holders: this.#holders,
      random: this.#random,
      hasKeys: () => this.#keys.has(id),
      ask: async (to) => {
        try {
          this.#ask(id, to.id)
        } finally {
          if (this.delayMs > 0) await wait(this.delayMs)
        }
      },
      listen: async () => void this.#listening.add(id),
      patienceMs: 0,
    })
    if (waiting === undefined) return
    this.makers.push(id)
    this.#keys.set(id, `by ${id}`)
    for (const to of waiting) if (this.#listening.has(to.id)) this.#ask(id, to.id)
    if (this.delayMs === 0) return
    this.#listening.delete(id)
    await wait(this.delayMs)
    this.#listening.add(id)
  }

  #ask(from: string, to: string): void {
    if (!this.#listening.has(to)) throw failure('ARIES_E_NODE_UNREACHABLE', 'ECONNREFUSED')
    this.asked++
    const [own, other] = [this.#keys.get(from), this.#keys.get(to)]
    if (own === undefined && other !== undefined) this.#keys.set(from, other)
    if (own !== undefined && other === undefined) this.#keys.set(to, own)
  }
}

t.test('the first of the members that start together makes the key', async (t) => {
  const all = new Starting(3)
  t.same([...(await all.run())], ['by n1'])
  const most = new Starting(3, ['n1'])
  t.same([...(await most.run())], ['by n2'])
  t.same([...(await new Starting(1).run())], ['by n1'])
  const many = new Starting(200)
  t.same([...(await many.run())], ['by n1'])
  t.same(many.makers, ['n1'])
  t.ok(many.asked < 200 * 50, `${many.asked} questions: not everybody asks everybody`)
})

t.test('slow members that start one after the other make one key', async (t) => {
  const starts = [{ n1: 300 }, { n2: 300 }, { n1: 700 }, { n2: 700 }]
  const runs = starts.map(async (startMs) => {
    const slow = new Starting(2)
    slow.delayMs = 450
    Object.assign(slow.startMs, startMs)
    t.equal((await slow.run()).size, 1)
    t.equal(slow.makers.length, 1, JSON.stringify(startMs))
  })
  await Promise.all(runs)
})

t.test('makes no key while others may have one', async (t) => {
  const answers = (...failures: Answer['failure'][]): Answer[] =>
    failures.map((each) => ({
      from: holder('n2'),
      ...(each && { failure: each, error: failure('ARIES_E_CERTIFICATE') }),
    }))
  t.equal(mayCreateKey([], 0), true, 'it is the only one')
  t.equal(
    mayCreateKey(answers('absent', undefined), 100),
    false,
    'it may have been asked too early',
  )
  t.equal(mayCreateKey(answers('absent', undefined), 500), true)
  t.equal(mayCreateKey(answers('silent', undefined), 500), false)
  t.equal(mayCreateKey(answers('silent', 'absent'), 4_000), true, 'it is down')
  t.equal(mayCreateKey(answers('busy', undefined), 4_000), false)
  t.throws(() => mayCreateKey(answers('busy', undefined), 11_000))
  t.throws(() => mayCreateKey(answers('refused', 'refused', 'absent'), 0), 'most refuse it')
  t.equal(
    mayCreateKey(answers('refused', undefined, 'absent'), 4_000),
    true,
    'the other one is a stranger',
  )
  t.equal(mayCreateKey(answers('refused', 'absent', 'absent'), 500), false)
  t.throws(() => mayCreateKey(answers('refused', 'absent', 'absent'), 4_000))
})

t.test('members with a key encrypt, and refuse plain connections by default', async (t) => {
  const keys = ['a key']
  const preferred = new Tokens(credentialsFor({ keys, encryption: 'preferred' }))
  t.ok(preferred.tlsKey)
  t.equal(preferred.requiresTls, false)
  const required = new Tokens(credentialsFor({ keys }))
  t.ok(required.tlsKey)
  t.equal(required.requiresTls, true)
})

t.test('without a key nothing is encrypted', async (t) => {
  t.equal(new Tokens(credentialsFor({ keys: [], encryption: 'required' })).tlsKey, undefined)
})

/** Calls to workers: in the caller's process, on another node, and from a task. */
import { inspect } from 'node:util'
import type { CallError, Workers } from 'aries'
import t from 'tap'
import { failure, forever, note, Scripted, wait } from '../../helpers/scripted.ts'
import { type Remote, ScriptedCluster } from '../../helpers/scripted-cluster.ts'

class Ledger extends Scripted {
  readonly field = (): string => 'a field'
  #made = 0

  get getter(): () => string {
    return () => 'a getter'
  }

  _own(): void {}

  override async fetch(request: Request): Promise<Response> {
    const { method, url, headers } = request
    if (url.includes('script=')) return super.fetch(request)
    if (headers.has('bytes')) return new Response(new Uint8Array(Number(headers.get('bytes'))))
    const seen = [method, url, [...headers.keys()].join(), await request.text()]
    return Response.json(seen, { status: 202, headers: { 'x-own': 'ledger' } })
  }

  echo(value: unknown): unknown {
    return value
  }

  large(bytes: number): Uint8Array {
    this.add()
    return new Uint8Array(bytes)
  }

  async hold(): Promise<number> {
    await wait(`hold ${this.key}`)
    return this.add()
  }

  buy(): void {
    this.add()
    const error = new Error('no pens', { cause: new Error('the password is 1234') })
    const left = new Map([['pens', 3]])
    const unfit = { huge: 'x'.repeat(20_000), inner: [error.cause], retry: () => 0, self: error }
    throw Object.assign(error, { name: 'OutOfStock', code: 'OUT_OF_STOCK', left, ...unfit })
  }

  async *entries(count: number, bytes = 0): AsyncGenerator<[Date, Uint8Array]> {
    try {
      for (this.#made = 1; this.#made <= count; this.#made++) {
        yield [new Date(this.#made), new Uint8Array(bytes)]
      }
    } finally {
      note(`${this.key} has made ${this.#made}`)
    }
  }

  async *faulty(how: string): AsyncGenerator<unknown> {
    yield 'one'
    if (how === 'throws') throw new Error('no pens')
    if (how === 'function') yield () => 'two'
    if (how === 'large') yield new Uint8Array(100_001)
    if (how === 'set') this.add()
    if (how === 'waits') await forever()
  }

  /** Passes the call on along the keys. */
  async pass([next, ...rest]: string[]): Promise<string> {
    if (next === undefined) return this.key
    return `${this.key} ${await this.workers.get<Ledger>(this.className, next).call.pass(rest)}`
  }
}

/** After a crash, its code is older than its state. */
const OLDER = `export default class extends Scripted {
  static version = isOpen('crash') ? 1 : 2
  hold() { return wait('hold ' + this.key) }
}`

/** Scripts call the ledger that `to` names. */
type Caller = { readonly workers: Workers }
type To = [className: string, key: string]

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  workers: {
    caller: Scripted,
    near: Ledger,
    far: Ledger,
    free: Ledger,
    listed: Ledger,
    older: OLDER,
  },
  tasks: ['task'],
  config: {
    classes: {
      caller: { pin: 'n1' },
      near: { pin: 'n1' },
      listed: { pin: 'n1' },
      far: { pin: 'n2' },
      older: { pin: 'n2' },
    },
    host: { bodyBytesMax: 100_000 },
    pool: { threads: 1 },
    calls: { perWorkerMax: 5 },
  },
})

/** A ledger that no test has used, and a way to run scripts that call it. */
function pair(name: string, caller: Remote<Caller> = app.worker('caller')) {
  const ledger = app.worker(name)
  const run = (script: (self: Caller, to: To) => unknown) =>
    caller.run(script, [name, ledger.key] as To)
  return { ledger, run }
}

for (const [where, make] of Object.entries({
  'in one process': () => pair('near'),
  'between nodes': () => pair('far'),
  'from a task': () => pair('far', app.task('task')),
})) {
  t.test(`${where}: values are cloned, and fetch passes no header of Aries`, async (t) => {
    const { ledger, run } = make()
    const seen = await run(async ({ workers }, to) => {
      const { call, fetch } = workers.get<Ledger>(...to)
      const back = (await call.echo(new Map([[1n, new Date(5)]]))) as Map<bigint, Date>
      const headers = { 'x-own': 'yes', 'aries-worker': 'far/other' }
      const response = await fetch('/a%20b?c', { method: 'POST', headers, body: 'hello' })
      const { status } = response
      const head = [status, response.headers.get('x-own')]
      return [
        back.get(1n)!.getTime(),
        head,
        await response.json(),
        await failure(() => call.echo(() => 1)),
      ]
    })
    const request = [
      'POST',
      `http://${ledger.path.split('/')[0]}/a%20b?c`,
      /^(?!.*aries-).*x-own/,
      'hello',
    ]
    const uncopied = { code: 'ARIES_E_BAD_REQUEST', message: /cannot be copied/ }
    t.match(seen, [5, [202, 'ledger'], request, uncopied])
  })

  t.test(`${where}: only public methods of the class can be called`, async (t) => {
    const { ledger, run } = make()
    const failures = await run(async ({ workers }, to) => {
      const call = workers.get(...to).call as Record<string, () => unknown>
      const names =
        `nothing field getter _own fetch start stop alarm constructor toString __proto__ setAlarm
        webSocketMessage tcpData hasOwnProperty __defineGetter__ ../x`.split(/\s+/)
      const found = new Set()
      for (const name of [...names, 'a b', 'x'.repeat(200)]) {
        const { code, worker } = await failure(() => call[name]!())
        found.add(`${code} ${worker}`)
      }
      return [...found]
    })
    t.same(failures, [`ARIES_E_CALL_UNKNOWN ${ledger.path}`])
  })

  t.test(`${where}: the caller gets name, code and data of an error, and no more`, async (t) => {
    const { ledger, run } = make()
    const [cause, all] = (await run(async ({ workers }, to) => {
      const error = (await workers
        .get<Ledger>(...to)
        .call.buy()
        .catch((error) => error)) as CallError
      const { inspect } = process.getBuiltinModule('node:util')
      const cause = error.cause as Error
      return [
        inspect([String(cause), Object.assign({}, cause)]),
        inspect(error, { depth: 9, showHidden: true }),
      ]
    })) as string[]
    t.equal(
      cause,
      inspect(['OutOfStock: no pens', { code: 'OUT_OF_STOCK', left: new Map([['pens', 3]]) }]),
    )
    t.match(all, new RegExp(`${ledger.path}: no pens.*ARIES_E_WORKER_FAILED`, 's'))
    t.notMatch(all, /password|(near|far)\.mjs/)
    t.same(await ledger.state(), {})
  })

  t.test(`${where}: a stream is made as it is read, and says why it fails`, async (t) => {
    const { ledger, run } = make()
    const seen = await run(async ({ workers }, to) => {
      const handle = workers.get<Ledger>(...to)
      const times: number[] = []
      for await (const [at] of await handle.call.entries(200, 20_000)) times.push(at.getTime())
      for await (const [at] of await handle.call.entries(1e6, 10_000)) if (at.getTime() === 3) break
      const ends: unknown[] = [await failure(() => handle.with({ key: 'k' }).call.entries(1))]
      for (const how of ['throws', 'function', 'large', 'set', 'waits']) {
        const abort = new AbortController()
        const reader = (await handle.with({ signal: abort.signal }).call.faulty(how)).getReader()
        const { value } = await reader.read()
        if (how === 'waits') abort.abort(new Error('enough'))
        ends.push({ value, ...(await failure(() => reader.read())) })
      }
      return [times.every((time, i) => time === i + 1) && times.length, ...ends]
    })
    t.match(seen, [
      200,
      { message: /cannot be copied/ },
      { value: 'one', code: 'ARIES_E_WORKER_FAILED', message: `${ledger.path}: no pens` },
      { value: 'one', message: /a function is not data/ },
      { value: 'one', code: 'ARIES_E_ANSWER_TOO_LARGE' },
      { value: 'one', message: /state "n" cannot be changed/ },
      { value: 'one', message: 'enough' },
    ])
    await app.noted(`${ledger.key} has made`, 2)
    t.ok(Number(app.notes(`${ledger.key} has made`)[1]!.split(' ').at(-1)) < 5_000)
  })

  t.test(`${where}: calls have limits of size and number, and count once by a key`, async (t) => {
    const { ledger, run } = make()
    const seen = await run(async ({ workers }, to) => {
      const { call, fetch, with: options } = workers.get<Ledger>(...to)
      const size = async (bytes: string) =>
        (await (await fetch('/', { headers: { bytes } })).bytes()).length
      const sizes = [
        await failure(() => call.large(100_001)),
        await failure(() => size('100001')),
        await size('100000'),
      ]
      const keyed = (key: string, name = 'n') => failure(() => options({ key }).call.add(name))
      const once = await Promise.all([keyed('one'), keyed('one'), keyed('one')])
      const keys = [...once, await keyed('one', 'other'), await keyed('\0')]
      const many = await Promise.all(Array.from({ length: 7 }, () => failure(() => call.add())))
      return [
        sizes,
        keys,
        many.flatMap(({ code }) => (code as string) ?? []).join(),
        await call.add(),
      ]
    })
    const [tooLarge, first] = [{ code: 'ARIES_E_ANSWER_TOO_LARGE' }, { result: 1 }]
    const invalid = { code: 'ARIES_E_BAD_REQUEST', worker: ledger.path }
    t.match(seen, [
      [tooLarge, where === 'from a task' ? { result: 100_001 } : tooLarge, 100_000],
      [first, first, first, { code: 'ARIES_E_KEY_REUSED' }, invalid],
      /^ARIES_E_OVERLOADED,ARIES_E_OVERLOADED$/,
      7,
    ])
  })

  t.test(`${where}: a call that is given up runs on if it has begun`, async (t) => {
    const { ledger, run } = make()
    const seen = run(async ({ workers }, to) => {
      const handle = workers.get<Ledger>(...to)
      const abort = new AbortController()
      const held = failure(() => handle.with({ signal: abort.signal }).call.hold())
      await wait(`abort ${to[1]}`)
      abort.abort(new Error('enough'))
      return [await held, await failure(() => handle.with({ timeoutMs: 100 }).call.hold())]
    })
    await app.noted(`hold ${ledger.key}`)
    app.open(`abort ${ledger.key}`)
    const late = { code: /^ARIES_E_(TIMEOUT|OUTCOME_UNKNOWN)$/, message: /\b100\b/ }
    t.match(await seen, [{ message: 'enough' }, late])
    app.open(`hold ${ledger.key}`)
    t.ok(Number(await ledger.add()) > 1)
  })
}

t.test('a circular call is refused at once, and its error names the chain', async (t) => {
  const pass = (...keys: string[]) =>
    app.worker('free', 'c').run((self, keys) => failure(() => (self as Ledger).pass(keys)), keys)
  const odd = 'x,→ %/y'
  for (const [key, to] of [
    ['c', 'n1'],
    ['d', 'n2'],
    [odd, 'n1'],
  ]) {
    await app.worker('free', key).add()
    await app.worker('free', key).move(to)
  }
  t.match(await pass('c'), { code: 'ARIES_E_CALL_CYCLE', message: /: free\/c → free\/c$/ })
  t.match(await pass('d', 'c'), { message: /free\/d: .*free\/c → free\/d → free\/c/ })
  t.match(await pass(odd, 'd', odd), { message: /is itself waiting for this call/ })
  t.match(await pass(...Array.from({ length: 20 }, (_, i) => `link${i}`)), { message: /\b16\b/ })
  t.same(await pass('d', odd), { result: `c d ${odd}` }, 'nobody is left waiting')
})

t.test('a turn that throws after its call does not undo it', async (t) => {
  const { ledger, run } = pair('far')
  await t.rejects(
    run(async ({ workers }, to) => (await workers.get<Ledger>(...to).call.add()) && JSON.parse('')),
  )
  t.same(await ledger.state(), { n: 1 })
})

t.test('a list has the workers that were written to, in the order of their bytes', async (t) => {
  const written = ['a/0', 'a/10/x', 'a/2', 'b', '\uFFFD', '\u{1F600}']
  for (const key of written) await app.worker('listed', key).add()
  const seen = await app.worker('caller').run(async ({ workers }) => {
    // More than the store is asked for at a time.
    const touch = (i: number) => workers.get<Ledger>('listed', `a/1${i}`).call.echo(0)
    for (let i = 0; i < 250; i += 5) await Promise.all([i, i + 1, i + 2, i + 3, i + 4].map(touch))
    const pages = [
      {},
      { prefix: 'a/', limit: 2 },
      { prefix: 'a/', after: 'a/10/x' },
      { after: 'a/3' },
    ]
    const many = Array.from({ length: 6 }, () => failure(() => workers.list('listed')))
    const last = (await Promise.all(many))[5]
    return [
      ...(await Promise.all(pages.map((page) => workers.list('listed', page)))),
      last!['code'],
    ]
  })
  t.same(seen, [written, written.slice(0, 2), ['a/2'], written.slice(3), 'ARIES_E_OVERLOADED'])
})

t.test(
  'when a host dies, calls that cannot be repeated are in doubt, and streams end',
  async (t) => {
    const [plain, keyed, refused, stream] = [pair('far'), pair('far'), pair('older'), pair('far')]
    await refused.ledger.add()
    const withKey = ({ workers }: Caller, to: To) =>
      failure(() =>
        workers
          .get<Ledger>(...to)
          .with({ key: 'k' })
          .call.hold(),
      )
    const ends = Promise.all([
      plain.run(({ workers }, to) => failure(() => workers.get<Ledger>(...to).call.hold())),
      keyed.run(withKey),
      refused.run(withKey),
      stream.run(async ({ workers }, to) => {
        const values = await workers.get<Ledger>(...to).call.faulty('waits')
        return failure(async () => {
          for await (const value of values) note(`${to[1]} has sent ${value}`)
        })
      }),
    ])
    for (const { ledger } of [plain, keyed, refused]) await app.noted(`hold ${ledger.key}`)
    await app.noted(`${stream.ledger.key} has sent`)
    app.open('crash')
    await app.crash('n2')
    app.open(`hold ${keyed.ledger.key}`)
    t.match(await ends, [
      { code: 'ARIES_E_OUTCOME_UNKNOWN', message: /\bn2\b/ },
      { result: 1 },
      { code: 'ARIES_E_OUTCOME_UNKNOWN', message: /could not be sent again/ },
      { code: 'ARIES_E_BAD_GATEWAY' },
    ])
  },
)

/** Turns that fail, and the limits of a class. */
import t from 'tap'
import { forever, runScript, Scripted, wait } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** A PUT changes all that a turn can change, and then returns whatever its script returns. */
class Spoiler extends Scripted {
  override fetch(request: Request): Promise<Response> | Response {
    if (request.method !== 'PUT') return super.fetch(request)
    this.state.set('half', 1).delete('n')
    ;(this.state.get('deep') as number[]).push(2)
    this.setAlarm(Date.now() + 3_600_000)
    this.tell('of a turn that failed')
    return runScript(request.url, this, request) as Response
  }
}

class Junction extends Scripted {
  static readonly interleaving = true
}

const REFUSED: Record<string, [text: string, why: RegExp]> = {
  named: ['export class Room { fetch() {} }', /named\.mjs: its default export is not a class/],
  arrow: ['export default () => {}', /arrow\.mjs: its default export is not a class; write /],
  mute: ['export default class Room {}', /mute\.mjs: the class Room has no method `fetch`/],
  misspelt: [
    "export default class extends Scripted { static schema = ['CREATE TABLE a(b)', 'CREATE TABEL c(d)'] }",
    /schema\[1\] failed: near ."TABEL/,
  ],
  mixed: [
    "export default class extends Scripted { static schema = ['CREATE TABLE a(b)', undefined] }",
    /mixed\.mjs: static schema is not a list of SQL statements/,
  ],
  uncallable: [
    "export default class extends Scripted { static schema = []; static sqlFunctions = { a: 'b' } }",
    /uncallable\.mjs: static sqlFunctions is not an object of functions/,
  ],
  temporary: [
    "export default class extends Scripted { static schema = ['CREATE TEMP TABLE a(b)'] }",
    /schema\[0\] failed: .*temporary tables/,
  ],
  late: [
    'export default class extends Scripted { static schema = []; static version = 2 ** 41 }',
    /the limit for static version is 1099511627775/,
  ],
  undecided: [
    "export default class { static durability = 'eventually'; fetch() {} }",
    /undecided\.mjs: static durability is neither 'strict' nor 'relaxed'/,
  ],
}
const classes = {
  hasty: { requestTimeoutMs: 400 },
  narrow: { queueMax: 2 },
  junction: { queueMax: 2 },
  'hasty-junction': { requestTimeoutMs: 400 },
  small: { stateBytesMax: 2_000 },
}
const app = await ScriptedCluster.start(t, {
  workers: {
    plain: Scripted,
    hasty: Scripted,
    narrow: Scripted,
    small: Scripted,
    spoiler: Spoiler,
    ...Object.fromEntries(Object.entries(REFUSED).map(([name, [text]]) => [name, text])),
    junction: Junction,
    'hasty-junction': Junction,
    careless: "setImmediate(() => { throw new Error('astray') }); export default Scripted",
  },
  config: { classes },
})

t.test('a turn that fails, however it does, changes and sends nothing', async (t) => {
  const worker = app.worker('spoiler', 'a b/ü')
  await worker.run((self) => void self.state.set('n', 1).set('deep', [1]))
  t.same(await worker.stored(), { n: '1', deep: '[1]' }, 'the commit comes before the response')
  const guest = await worker.connect()
  const ways: ((self: Scripted) => unknown)[] = [
    () => JSON.parse('as asked'),
    () => new Promise((resolve) => setTimeout(resolve, 5)).then(() => JSON.parse('as asked')),
    () => Promise.reject(null),
    () => new Uint8Array(2 ** 53),
    function recurse(): number {
      return recurse() + 1
    },
    (self) => self.state.set('function', () => 1) && new Response(),
    (self) => self.state.set('nul\0', 1) && new Response(),
    (self) => self.state.set('é'.repeat(300), 1) && new Response(),
    () => undefined,
    () => Response.error(),
    () => setImmediate(() => JSON.parse('as asked')) && forever(),
    () => process.exit(),
    () => process.abort(),
  ]
  for (const way of ways) {
    const { status, code, body } = await worker.ask(way, { method: 'PUT' })
    t.same([status, code], [500, 'ARIES_E_WORKER_FAILED'], String(way))
    t.notMatch(body, /as asked/)
    t.same(await worker.state(), { n: 1, deep: [1] })
    t.equal(await worker.run((self) => self.getAlarm()), null)
  }
  t.same(await worker.stored(), { n: '1', deep: '[1]' })
  guest.say('hello')
  t.same(await guest.hears(1), ['1:hello'])
  await app.logged(/null was thrown instead of an Error/)
  await app.logged(/called process\.exit.*called process\.abort/s)
})

t.test('errors of code that a turn or a module left running end no process', async (t) => {
  const worker = app.worker('careless')
  const pid = await worker.run(() => process.pid)
  await worker.run(() => void Promise.reject(new Error('forgotten')))
  await worker.run((self) => {
    setTimeout(() => JSON.parse('too late'))
    self.add()
  })
  for (const words of [/astray/, /forgotten/, /too late/]) await app.logged(words)
  t.same(await worker.run((self) => [self.add(), process.pid]), [2, pid])
})

t.test('the log says why a module is no worker', async (t) => {
  for (const [name, [, why]] of Object.entries(REFUSED)) {
    t.equal((await app.worker(name).ask(() => 0)).status, 500, name)
    await app.logged(why)
  }
})

t.test('a turn that never ends is undone, and a new instance goes on', async (t) => {
  const worker = app.worker('hasty')
  await until('the turn has run', async () => {
    const hung = await worker.ask((self) => {
      Object.assign(self, { isOld: true }).add()
      return wait('never')
    })
    t.same([hung.status, hung.code], [504, 'ARIES_E_TIMEOUT'])
    return app.notes('never').length > 0
  })
  const look = () => worker.run((self) => [self.state.size, 'isOld' in self])
  t.same(await eventually('it serves in time', look), [0, false])
})

t.test('a full mailbox refuses requests, until the configuration has more room', async (t) => {
  const worker = app.worker('narrow')
  const held = worker.run(() => wait('narrow'))
  await app.noted('narrow')
  const waiting = [worker.add(), worker.add()]
  await worker.shows('queued', 2)
  const { status, code, headers } = await worker.ask((self) => self.add())
  t.same([status, code, headers.get('retry-after')], [503, 'ARIES_E_OVERLOADED', '1'])
  app.cluster.setClasses({ ...classes, narrow: { queueMax: 3 } })
  await until('a third one waits', async () => {
    waiting.push(worker.add().catch(() => 'refused'))
    return (await worker.info())['queued'] === 3
  })
  app.open('narrow')
  await Promise.all([held, ...waiting])
  t.ok(Number(await worker.add()) > 3)
})

t.test('a turn that exceeds the limit of the state is undone', async (t) => {
  const worker = app.worker('small')
  const set = (name: string, bytes: number) =>
    worker.ask((self, [name, bytes]) => void self.state.set(name, 'x'.repeat(bytes)), {
      arg: [name, bytes] as const,
    })
  t.equal((await set('a', 1_200)).status, 200)
  const tooLarge = { status: 500, code: 'ARIES_E_STATE_TOO_LARGE', body: /2000\b.*stateBytesMax/ }
  t.match(await set('b', 1_200), tooLarge)
  t.same(await worker.run((self) => [...self.state.keys()]), ['a'])
  t.equal((await set('a', 1_500)).status, 200, 'what is replaced does not count')

  app.cluster.setClasses({ ...classes, small: { stateBytesMax: 1_024 } })
  await until('the lower limit holds', async () => {
    await set('a', 1_500)
    return (await set('a', 1_501)).status === 500
  })
  t.equal((await set('a', 1_400)).status, 200, 'smaller, though still too large')
  t.equal((await set('a', 1_401)).status, 500)
  await worker.command('freeze')
  t.equal((await set('a', 1)).code, 'ARIES_E_FROZEN', 'it can be frozen')
})

t.test('an invalid Idempotency-Key is refused', async (t) => {
  const worker = app.worker('plain')
  for (const key of ['', 'x'.repeat(256), 'é', 'x'.repeat(255)]) {
    const { status } = await worker.ask((self) => self.add(), {
      headers: { 'idempotency-key': key },
    })
    t.equal(status, key.length === 255 ? 200 : 400)
  }
  t.same(await worker.state(), { n: 1 })
})

t.test('interleaving events have the same limits, but their code goes on', async (t) => {
  const hasty = app.worker('hasty-junction')
  await until('the event has begun', async () => {
    t.equal((await hasty.ask((self) => wait('late').then(() => self.add()))).status, 504)
    return app.notes('late').length > 0
  })
  app.open('late')
  await until('it goes on', async () => 'n' in (await hasty.stored()))

  const worker = app.worker('junction')
  const hold = () => worker.run(() => wait('junction'))
  const events = [hold()]
  await app.noted('junction')
  events.push(hold())
  await app.noted('junction', 2)
  const statuses: number[] = []
  const more = [1, 2, 3, 4].map(async () => statuses.push((await worker.ask(() => 0)).status))
  await until('two are refused', () => statuses.length === 2)
  app.open('junction')
  await Promise.all([...events, ...more])
  t.same(statuses, [503, 503, 200, 200])
})

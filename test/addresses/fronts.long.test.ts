/** The main threads and holders of fronts on loopback. Their shards are stand-ins, and a command moves the address. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { pino } from 'pino'
import t, { type Test } from 'tap'
import { FINISH_TIMEOUT_MS } from '../../src/base/finish-time.ts'
import { Tokens } from '../../src/base/keys.ts'
import { currentEnvironment } from '../../src/config/environment.ts'
import { ByCommand } from '../../src/front/addresses/by-command.ts'
import { Holder, type HolderView } from '../../src/front/addresses/holder.ts'
import { FIT, Holding } from '../../src/front/addresses/holding.ts'
import { TIMES } from '../../src/front/addresses/times.ts'
import { VirtualAddresses } from '../../src/front/addresses/virtual-addresses.ts'
import { freePort } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'

const address = '203.0.113.7'
const entry = {
  address,
  command: ['true'],
  timeoutMs: 60_000,
  failback: false,
  interface: undefined,
}
const held = [{ address, term: 1, heldMs: 0 }]
const log = pino({ level: 'silent' })
const RESULTS: Record<string, unknown> = {
  connectionChanges: { added: [], removed: [] },
  awaitResponses: 0,
  park: { ended: [], left: [] },
}

/** Sets the clock of this thread ahead until the test ends. */
function skipTime(t: Test, ms: number): void {
  const now = performance.now.bind(performance)
  const { mock: mocked } = mock.method(performance, 'now', () => now() + ms)
  t.teardown(() => mocked.restore())
}

t.test(
  'a drain leaves a blocked shard out, and tries the next front after a refusal',
  async (t) => {
    const shard = () => ({ call: async (name: string) => RESULTS[name], tell() {} })
    const asked = Promise.withResolvers<void>()
    const blocked = { call: () => new Promise(() => asked.resolve()), tell() {} }
    const shards = { f1: [shard(), blocked], f2: [], f3: [shard()] }
    const ids = ['f1', 'f2', 'f3'] as const
    const fronts = await Promise.all(
      ids.map(async (id) => ({ id, host: '127.0.0.1', addressPort: await freePort() })),
    )
    const config = {
      map: { cluster: 'test', fronts, virtualAddresses: [entry] },
      mapFile: import.meta.filename,
      gossip: { preset: 'wan' },
      front: { drainTimeoutMs: 1_000, moveTimeoutMs: 1_000 },
    }
    const tokens = new Tokens({
      ...new Tokens().current,
      tlsKeys: [{ id: 'key', secret: 'ab'.repeat(32) }],
    })
    const all = fronts.map((front) => {
      const deps = {
        log,
        tokens,
        shards: () => ({ ports: shards[front.id] as never, areAll: true }),
        impairment: () => undefined,
        backends: () => [],
        isAlive: () => true,
        onDrain: () => {},
        waitLimits: () => ({ finishLeftMs: FINISH_TIMEOUT_MS }),
      }
      return new VirtualAddresses(deps, front as never, { ...config, listeners: [] } as never)
    })
    t.teardown(() => Promise.all(all.map((each) => each.stop())))
    for (const each of all.slice(1)) await each.start()
    await all[0]!.start({ held, isDraining: false, clients: [] })
    await asked.promise
    // After this time, the status names each front that has no link yet.
    skipTime(t, 50_000)
    await until('all are linked', () => all[0]!.notes().length === 0)
    t.match(await all[0]!.drain(), { addresses: [{ to: 'f3', failure: null }] })
    t.equal(all[0]!.counts.failedMoves, 1)
  },
)

t.test(
  'a holder gives up an address that a blocked main thread has left in the middle of a move',
  async (t) => {
    const terms: number[] = []
    const tell = (name: string, view: HolderView) =>
      name === 'view' && terms.push(view.addresses[0]!.term)
    const self = { id: 'f1', host: '127.0.0.1', port: await freePort() }
    const { methods } = new Holder({ log, mainThread: { tell } as never }, {
      self,
      cluster: 'test',
      times: TIMES.quick,
    } as never)
    t.teardown(() => methods.stop())
    await methods.start({ config: { addresses: [entry], others: [], keys: [], folder: '.' }, held })
    await methods.vacate({ address })
    skipTime(t, 4 * entry.timeoutMs)
    await until('it has taken the address anew', () => terms.includes(2))
  },
)

t.test(
  'a front keeps an address whose command fails when it is repeated, and tries again',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'aries-command-'))
    t.teardown(() => rmSync(folder, { recursive: true }))
    const command = new ByCommand({
      ...entry,
      command: ['sh', '-c', 'test -e works'],
      folder,
      front: 'f1',
    })
    command.inherit()
    await t.rejects(command.take())
    t.strictSame([command.check({}, performance.now()), command.isUnconfirmed], [undefined, true])
    writeFileSync(join(folder, 'works'), '')
    command.check({}, performance.now() + 10_000)
    await until('it is confirmed', () => !command.isUnconfirmed)
  },
)

t.test('a failed command ends the claim, also if the front stalls after it', async (t) => {
  const terms: number[] = []
  const tell = (name: string, view: HolderView) =>
    name === 'view' && terms.push(view.addresses[0]!.term)
  const write = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600)
  const deps = { log: pino({ level: 'error' }, { write }), mainThread: { tell } as never }
  const self = { id: 'f1', host: '127.0.0.1', port: await freePort() }
  const { methods } = new Holder(deps, { self, cluster: 'test', times: TIMES.lan } as never)
  t.teardown(() => methods.stop())
  const addresses = [{ ...entry, command: ['false'] }]
  await methods.start({ config: { addresses, others: [], keys: [], folder: '.' }, held: [] })
  await t.resolves(until('it has claimed the address anew', () => terms.includes(3)))
})

t.test('the successor of a front repeats a command that has not succeeded yet', async (t) => {
  const folder = t.testdir()
  const command = ['sh', '-c', 'test -e works && touch "$0"']
  const config = { addresses: [{ ...entry, command }], others: [], keys: [], folder }
  const self = { id: 'f1', host: '127.0.0.1', port: await freePort() }
  const setup = { self, cluster: 'test', times: TIMES.lan } as never
  const newHolder = () => new Holder({ log, mainThread: { tell() {} } as never }, setup).methods
  const old = newHolder()
  await old.start({ config, held })
  await old.vacate({ address })
  await t.rejects(old.reclaim({ address }))
  const inherited = await old.pause()
  await old.awaitCommands({ address })
  writeFileSync(join(folder, 'works'), '')
  const next = newHolder()
  t.match(await next.start({ config, held: inherited }), { addresses: [{ isUnconfirmed: true }] })
  await next.awaitCommands({ address })
  t.ok(existsSync(join(folder, 'take')))
  await next.stop()
})

t.test('a command that succeeded before a release confirms no later claim', async (t) => {
  const init = { ...entry, command: ['sh', '-c', 'mkdir "$0"'], folder: t.testdir(), front: 'f1' }
  const command = new ByCommand(init)
  await t.rejects(Promise.all([command.take(), command.release(), command.take()]))
  t.equal(command.isInDoubt, false, 'the address is surely not here')
})

t.test('a failed release does not revive a failure that was overcome', async (t) => {
  const script = 'test "$0" = take && ! mkdir tried'
  const init = { ...entry, command: ['sh', '-c', script], folder: t.testdir(), front: 'f1' }
  const command = new ByCommand(init)
  command.inherit()
  await t.rejects(command.take())
  await command.take()
  await command.release()
  t.equal(command.check({}, performance.now()), undefined)
})

t.test('a command gets the present secrets of the environment file', async (t) => {
  const folder = t.testdir({ environment: 'CLOUD_TOKEN=old\n' })
  const file = join(folder, 'environment')
  Object.assign(process.env, { ARIES_ENVIRONMENT_FILE: file, CLOUD_TOKEN: 'old' })
  t.teardown(() => void delete process.env['ARIES_ENVIRONMENT_FILE'])
  await currentEnvironment()
  writeFileSync(file, 'CLOUD_TOKEN=new\n')
  await currentEnvironment()
  const command = ['sh', '-c', 'test "$CLOUD_TOKEN" = new']
  await t.resolves(new ByCommand({ ...entry, command, folder, front: 'f1' }).take())
})

t.test('a front whose command has failed may soon try again, but after the others', async (t) => {
  const command = new ByCommand({ ...entry, command: ['false'], folder: '.', front: 'f1' })
  for (const pauseMs of [500, 1_000, 2_000]) {
    const beforeMs = performance.now()
    await t.rejects(command.take())
    const overMs = performance.now() + pauseMs
    t.match(command.check({}, beforeMs + pauseMs), '`false take` ended with 1')
    t.strictSame([command.check({}, overMs), command.hasFailedLately(overMs)], [undefined, true])
  }
})

t.test('a front with a quicker preset waits for the adverts of the holder', async (t) => {
  const [slow, quick] = [new Holding('f1', TIMES.lan, 0), new Holding('f2', TIMES.quick, 0)]
  for (const core of [slow, quick]) {
    core.setAddresses([address], 0)
    core.setFitness(address, FIT, 0)
  }
  slow.inherit(held, 0)
  const effects = new Set<string>()
  for (let ms = 0; ms < 5_000; ms += 25) {
    for (const effect of slow.step(ms))
      if (effect.type === 'advert') quick.heard('f1', effect.advert, ms)
    for (const { type } of quick.step(ms)) effects.add(type)
  }
  t.strictSame([...effects], ['advert'])
})

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { type Clock, realWorld } from '../../src/base/world.ts'
import { CodeImages } from '../../src/node/processes/code-images.ts'
import type { HostProcess } from '../../src/node/processes/host-process.ts'
import { Hosts, SPARE_PAUSE_MS } from '../../src/node/processes/hosts.ts'
import { RESTART_TIMES } from '../../src/node/processes/supervisor.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import { setupOf } from '../helpers/host-in-process.ts'
import { log } from '../helpers/log.ts'
import { until } from '../helpers/until.ts'

const LEASE_MS = 600_000
const LOAD_TIMEOUT_MS = 10_000
/** What a test runner put there for itself is not for the processes of a node. */
delete process.env.NODE_OPTIONS

/** The processes of a node that is not there; `crashes`: how often one ended that was not to end. */
async function start(
  t: { teardown: (end: () => Promise<void>) => void },
  { startsOnDemand = false, down = (): void => undefined, world = realWorld, warmUpMs = 0 } = {},
) {
  const folder = mkdtempSync(join(tmpdir(), 'aries-hosts-'))
  const url = `sqlite:${join(folder, 'aries.db')}`
  const store = await openStore({ log }, url)
  const incarnation = await store.register('n1', LEASE_MS)
  const hosts: Hosts = new Hosts(
    { images: new CodeImages(() => undefined), log, world },
    {
      memoryMb: 256,
      classes: () => new Map(),
      mayClaim: () => true,
      drawingTrial: () => undefined,
      warmUpMs: () => warmUpMs,
      keepsSpare: true,
      startsOnDemand,
      setup: (host) => ({ ...setupOf('n1', incarnation), host, store: url, classes: [] }),
    },
    {
      changed: () => undefined,
      down,
      resolve: () => Promise.reject(new Error('nobody calls')),
      reserve: () => 'nobody moves',
      arrived: () => undefined,
      claimed: () => undefined,
      gone: () => undefined,
      storeTrouble: () => undefined,
      printed: () => undefined,
    },
  )
  t.teardown(async () => {
    await hosts.stop(1_000)
    await store.close()
    rmSync(folder, { recursive: true, force: true })
  })
  await hosts.start()
  return hosts
}

/** A process is current, another spare, and both are up. */
function isWhole(hosts: Hosts): boolean {
  const spare = hosts.infos.find(({ role }) => role === 'spare')
  return (hosts.current?.port ?? 0) !== 0 && (spare?.port ?? 0) !== 0
}

async function ended(host: HostProcess): Promise<void> {
  process.kill(host.pid, 'SIGKILL')
  await until('it has ended', () => host.port === 0)
}

t.test('a node always gets a current and a spare host again', async (t) => {
  // The pauses between processes pass quickly; time limits are longer, and stay.
  const { clock } = realWorld
  const after: Clock['after'] = (ms, run) =>
    clock.after(ms <= RESTART_TIMES.maxMs ? ms / 10 : ms, run)
  const world = { ...realWorld, clock: { ...clock, after } }
  const hosts = await start(t, { world, warmUpMs: LEASE_MS })
  t.ok(hosts.current?.hasLoaded, 'the first host gets workers when it has loaded their classes')
  const whole = () => until('there is a current host and a spare one', () => isWhole(hosts))
  t.equal(hosts.infos.length, 1, 'no spare before the first worker')
  hosts.workerOpenedOrClosed(hosts.current!, true)
  await whole()

  // The node was evicted: only who has had a worker goes, and the spare one is current at once.
  const [used, unused] = [hosts.current!, hosts.infos.find(({ role }) => role === 'spare')!]
  used.expect({ class: 'counter', key: 'a' })
  hosts.renew(2)
  t.equal(hosts.current?.pid, unused.pid)
  await until('it has ended', () => used.port === 0)
  await whole()
  const pids = hosts.infos.map(({ pid }) => pid)
  hosts.renew(3)
  t.same(
    hosts.infos.map(({ pid }) => pid),
    pids,
    'nobody had one yet',
  )

  // A deploy whose process dies before it is made the current one.
  const dead = await hosts.begin(2, LOAD_TIMEOUT_MS)
  await ended(dead)
  const before = hosts.current
  hosts.promote(dead)
  t.equal(hosts.current, before, 'one that has ended does not become current')

  // One that is on its way out dies while it is still current.
  const last = hosts.current!
  last.retiring = true
  await ended(last)
  await whole()
  t.not(hosts.current, last)

  // A deploy that failed hands back to one that is on its way out.
  const failed = await hosts.begin(3, LOAD_TIMEOUT_MS)
  const old = hosts.current!
  hosts.promote(failed)
  old.retiring = true
  hosts.giveUp(failed.generation, old)
  t.not(hosts.current, old)
  await ended(failed)
  await whole()
  hosts.discard(old)

  // Every process at once.
  await Promise.all(hosts.all.filter(({ port }) => port !== 0).map(ended))
  await whole()
  const restarts = (): number => Math.max(...hosts.infos.map((info) => info.restarts))
  const crashed = restarts()
  t.ok(crashed > 0)

  // A deploy that succeeds ends the spare process of the old code: that is no crash.
  const next = await hosts.begin(4, LOAD_TIMEOUT_MS)
  hosts.promote(next)
  hosts.settle(4)
  await until('a spare of the new code', () => {
    return isWhole(hosts) && hosts.infos.every((p) => p.role !== 'spare' || p.generation === 4)
  })
  t.equal(hosts.current, next)
  t.equal(restarts(), crashed)
})

t.test('a postponed spare starts after its pause, and delays no current host', async (t) => {
  const { clock } = realWorld
  const pauseMs = (SPARE_PAUSE_MS.min + SPARE_PAUSE_MS.max) / 2
  let endPause: (() => void) | undefined
  const after: Clock['after'] = (ms, run) => {
    if (ms !== pauseMs) return clock.after(ms, run)
    endPause = run
    return { cancel: () => undefined }
  }
  const hosts = await start(t, {
    world: { clock: { ...clock, after }, random: { next: () => 0.5 } },
  })
  hosts.workerOpenedOrClosed(hosts.current!, true)
  await until('there is a spare', () => isWhole(hosts))
  const acceptTrial = async (generation: number): Promise<void> => {
    const old = hosts.current!
    hosts.promote(await hosts.begin(generation, LOAD_TIMEOUT_MS))
    hosts.postponeSpare()
    hosts.settle(generation)
    hosts.discard(old)
    await until('only the new host runs', () =>
      hosts.all.every((host) => host.generation === generation),
    )
  }

  await acceptTrial(2)
  t.equal(hosts.all.length, 1, 'no spare starts during the pause')
  endPause!()
  t.equal(hosts.all.length, 2, 'the end of the pause starts the spare')
  await until('the spare is ready', () => isWhole(hosts))

  await acceptTrial(3)
  await ended(hosts.current!)
  await until('another host is current during the pause', () => hosts.current !== undefined)
})

for (const [why, path] of [
  ['is missing', join(tmpdir(), 'aries-no-node')],
  ['is refused at once', join(process.execPath, 'node')],
] as const) {
  t.test(`a host is tried again with pauses while the program of Node ${why}`, async (t) => {
    let ends = 0
    const hosts = await start(t, { down: () => void ends++ })
    const { execPath } = process
    t.teardown(() => {
      process.execPath = execPath
    })
    process.execPath = path
    await ended(hosts.current!)
    await until('two starts have failed', () => ends >= 3)
    process.execPath = execPath
    await until('a new process is current', () => hosts.current !== undefined)
    t.ok(hosts.current!.id < 10)
    t.same(hosts.all, [hosts.current])
  })
}

t.test('a first process that starts late gets the connections that waited for it', async (t) => {
  const hosts = await start(t, { startsOnDemand: true })
  const [door] = hosts.ports
  t.ok(hosts.isOpen, 'the node takes workers')
  t.equal(hosts.infos.length, 0, 'no process has started')
  const headers = { 'aries-worker': 'counter/a' }
  const ask = async (): Promise<number> =>
    (await fetch(`http://127.0.0.1:${door}/`, { headers })).status
  const [first, second, host] = await Promise.all([
    ask(),
    ask(),
    hosts.hostFor({ class: 'counter', key: 'a' }),
  ])
  t.same([first, second], [421, 421], 'the process answers that it does not have the worker')
  t.equal(host, hosts.current)
  t.equal(hosts.infos.length, 1)
  t.same(hosts.ports, [hosts.current!.port], 'others are told the port of the process')
  t.equal(await ask(), 421, 'who comes to the old port is passed on')

  const { pid } = hosts.current!
  await ended(hosts.current!)
  await until('it is replaced at once', () => (hosts.current?.port ?? 0) !== 0)
  t.not(hosts.current!.pid, pid)
})

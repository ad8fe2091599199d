/** What happens to the cluster in a year. */
import { randomUUID } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Random, sample } from '../../src/base/world.ts'
import { nodeBeside } from '../../test/addresses/rig.ts'
import type { NodeStatusInfo } from '../../test/helpers/admin.ts'
import {
  delayPackets,
  dropLargePackets,
  flapLink,
  losePackets,
  type Repair,
} from '../../test/helpers/bad-links.ts'
import { addGuest, removeGuest, replace } from './changes.ts'
import { type Cluster, poll } from './cluster.ts'
import { ROLES, type StoreRole } from './managed-store.ts'
import type { Code } from './project.ts'
import { type EventName, HOLDER, SPARE } from './year.ts'

const CALM_MS = 20_000
/** A machine that reboots is off for so long. */
const OFF_MS = 10_000
const HANG_TIMEOUT_MS = 180_000

/**
 * Resolves with a repair if the event is a fault that lasts until then. `beginAnew` waits until the clients are unharmed, and
 * forgets their harm so far.
 */
type Act = (cluster: Cluster, random: Random, beginAnew: () => Promise<void>) => Promise<unknown>

export interface Event {
  /** They are drawn like cards, so all come before any comes again. */
  readonly cases: Readonly<Record<string, Act>>
  /** Shuffles the names of the cases, if some orders are better than others. */
  readonly shuffle?: (random: Random) => string[]
  /** How many cases a round draws, if not one. Events whose cases differ much get more. */
  readonly draws?: number
}

/**
 * A case for each machine, by its role in PostgreSQL. Only the primary's machine has the virtual IP when it is hit, so a third
 * of the cases hit the holder, whatever has come before.
 */
function atMachines(
  roles: readonly StoreRole[],
  act: (cluster: Cluster, machine: string) => Promise<unknown>,
  prefix = '',
): Record<string, Act> {
  const at = (role: StoreRole): Act => {
    return async (cluster, _, beginAnew) => {
      const machine = await cluster.machineOf(role)
      if ((machine === (await cluster.holder())) !== (role === 'primary')) {
        await cluster.moveAddressTo(await cluster.machineOf('primary'))
        await beginAnew()
      }
      return act(cluster, machine)
    }
  }
  return Object.fromEntries(roles.map((role) => [prefix + role, at(role)]))
}

async function pushCode(cluster: Cluster): Promise<void> {
  cluster.project.changeCode()
  await cluster.succeed('push')
}

async function pushBug(cluster: Cluster): Promise<void> {
  cluster.project.writeCode('throws')
  const { code, stdout, stderr } = await cluster.aries(['push'])
  cluster.project.writeCode('right')
  if (code === 0) await cluster.succeed('rollback')
  if (!stderr.includes('is undone')) throw new Error(`no trial undoes a bug: ${stdout}${stderr}`)
}

/** A person rolls the release back, unless the push has undone it. */
async function pushWrongAnswers(cluster: Cluster, kind: Code, hasCheck: boolean): Promise<void> {
  cluster.project.writeCode(kind)
  cluster.project.setCheck(hasCheck)
  const { code, stdout, stderr } = await cluster.aries(['push'])
  cluster.project.writeCode('right')
  cluster.project.setCheck(true)
  if (code === 0) await cluster.succeed('rollback')
  else if (!stderr.includes('is undone')) throw new Error(`aries push: ${stdout}${stderr}`)
}

function wrongCases({ hasCheck }: { hasCheck: boolean }): Record<string, Act> {
  return {
    'all keys': (cluster) => pushWrongAnswers(cluster, 'wrong', hasCheck),
    'a tenth of the keys': (cluster) => pushWrongAnswers(cluster, 'partlyWrong', hasCheck),
  }
}

async function pushRoutes(cluster: Cluster): Promise<void> {
  cluster.project.changeRoutes()
  await cluster.succeed('push')
}

async function changeSecret(cluster: Cluster): Promise<void> {
  const { code, stdout, stderr } = await cluster.aries(['env', 'set', 'API_KEY'], randomUUID())
  if (code !== 0) throw new Error(`aries env set: ${stdout}${stderr}`)
}

async function reboot(cluster: Cluster, machine: string): Promise<void> {
  await cluster.shutDown(machine)
  await sleep(OFF_MS)
  cluster.boot(machine)
}

async function joinAndLeave(cluster: Cluster): Promise<void> {
  await addGuest(cluster)
  await sleep(CALM_MS)
  await removeGuest(cluster)
}

/** The rows of the power cuts have the harm of the cut. */
function replaceAfterCut(role: StoreRole): Act {
  return async (cluster, _, beginAnew) => {
    const machine = await cluster.machineOf(role)
    cluster.cutPower(machine)
    await beginAnew()
    await replace(cluster, machine)
  }
}

export async function backUp(cluster: Cluster): Promise<void> {
  const primary = await cluster.machineOf('primary')
  const dump = 'pg_dump --format=custom --file="$HOME/aries.dump" aries'
  await cluster.store.run(primary, 'postgres', 'sh', '-c', dump)
}

async function statusOf(cluster: Cluster): Promise<NodeStatusInfo[]> {
  const output = await cluster.succeed('status', '--json')
  return (JSON.parse(output) as { status: NodeStatusInfo[] }).status
}

/** Stops the copy beside the holder of the virtual IP, because a front prefers it. Resolves when Aries has killed it. */
async function hang(cluster: Cluster): Promise<void> {
  const node = nodeBeside(await cluster.holder())
  const [group] = webCopies((await statusOf(cluster)).filter(({ id }) => id === node))
  if (group === undefined) throw new Error(`${node} has no copy that could hang`)
  process.kill(group, 'SIGSTOP')
  await poll('the copy is not killed', HANG_TIMEOUT_MS, async () => !existsSync(`/proc/${-group}`))
}

type Victims = (status: NodeStatusInfo[], holder: string, cluster: Cluster) => number[]

/** Kills one process of each kind. A cluster without a command has no copy and no relay. */
function crash(...kinds: Victims[]): Act {
  return async (cluster, random) => {
    const [status, holder] = await Promise.all([statusOf(cluster), cluster.holder()])
    const pids = kinds.flatMap((pidsOf) => sample(random, pidsOf(status, holder, cluster), 1))
    if (pids.length === 0) throw new Error('no process is there to be killed')
    for (const pid of pids) process.kill(pid, 'SIGKILL')
    // Members need a moment to notice.
    await sleep(1_000)
  }
}

const nodes: Victims = (status) =>
  status.filter(({ role }) => role === 'node').map(({ pid }) => pid)
const children = (wanted: string) => (status: NodeStatusInfo[]) =>
  status.flatMap(({ processes }) =>
    processes.filter(({ role }) => role === wanted).map(({ pid }) => pid),
  )
/** The groups of the copies, because the first process of a copy may be a shell. */
const groupsOf = (copies: NodeStatusInfo['copies'] = []): number[] =>
  copies.flatMap(({ pid }) => (pid === 0 ? [] : -pid))
const allCopies: Victims = (status) => status.flatMap(({ copies }) => groupsOf(copies))
const webCopies = (status: NodeStatusInfo[]): number[] =>
  status.flatMap(({ copies }) => groupsOf(copies?.filter(({ command }) => command === 'command')))

function frontCrashes(place: string): Record<string, Act> {
  const fronts = (status: NodeStatusInfo[], holder: string) =>
    status.filter(({ id, role }) => role === 'front' && (id === holder) === (place === HOLDER))
  return {
    [`front ${place}`]: crash((status, holder) => fronts(status, holder).map(({ pid }) => pid)),
    [`keeper ${place}`]: crash((status, holder, cluster) =>
      fronts(status, holder).map(({ id }) => cluster.unitOf(id).pid!),
    ),
  }
}

export async function cutPower(cluster: Cluster, machine: string): Promise<Repair> {
  cluster.cutPower(machine)
  return async () => cluster.boot(machine)
}

export const BAD_LINKS: Record<string, (index: number) => Promise<Repair>> = {
  'large packets vanish': (index) => dropLargePackets(index),
  'packets take 200 ms': (index) => delayPackets(index, 200),
  'a fifth of the packets is lost': (index) => losePackets(index, 20),
  'the link is down for 2 s of 7': (index) => flapLink(index, 2_000),
}

const SICKNESSES: Record<string, (index: number, file: string) => Promise<Repair>> = {
  ...BAD_LINKS,
  async 'a file is missing'(_, file) {
    rmSync(file)
    return async () => writeFileSync(file, '')
  },
}

function sickCases(): Record<string, Act> {
  const cases = Object.entries(SICKNESSES).map(([name, begin]) => {
    const sicken = (cluster: Cluster, machine: string): Promise<Repair> =>
      begin(cluster.indexOf(machine), cluster.localFileOf(machine))
    return atMachines(ROLES, sicken, `${name} at the `)
  })
  return Object.assign({}, ...cases)
}

/** Three cases in a row have all roles, and five have all sicknesses. */
function shuffleSickCases(random: Random): string[] {
  const names = Object.keys(SICKNESSES)
  const [sicknesses, roles] = [names, ROLES].map((all) => sample(random, all, all.length))
  return Array.from({ length: names.length * ROLES.length }, (_, i) => {
    return `${sicknesses![i % names.length]} at the ${roles![i % ROLES.length]}`
  })
}

export const EVENTS: Record<EventName, Event> = {
  calm: { cases: { '': () => sleep(CALM_MS) } },
  push: { cases: { '': pushCode } },
  'bad-push': { cases: { '': pushBug } },
  rollback: { cases: wrongCases({ hasCheck: true }) },
  unchecked: { cases: wrongCases({ hasCheck: false }) },
  routes: { cases: { '': pushRoutes } },
  secret: { cases: { '': changeSecret } },
  upgrade: { cases: { '': (cluster) => cluster.succeed('restart') } },
  reboot: { draws: 3, cases: atMachines(ROLES, reboot) },
  join: { cases: { '': joinAndLeave } },
  backup: { cases: { '': backUp } },
  crash: {
    draws: 3,
    cases: {
      ...frontCrashes(HOLDER),
      ...frontCrashes(SPARE),
      node: crash(nodes),
      host: crash(children('host'), children('relay')),
      pool: crash(children('pool'), allCopies),
    },
  },
  hang: { cases: { '': hang } },
  'power-cut': { cases: atMachines(['standby', 'monitor'], cutPower) },
  'primary-cut': { cases: atMachines(['primary'], cutPower) },
  replace: { cases: Object.fromEntries(ROLES.map((role) => [role, replaceAfterCut(role)])) },
  sick: { draws: 5, cases: sickCases(), shuffle: shuffleSickCases },
}

/** What happens to the cluster in a year. */
import { rmSync, writeFileSync } from 'node:fs'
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
import { until } from '../../test/helpers/until.ts'
import { type Cluster, GUEST, WITH_FRONT } from './cluster.ts'
import { ROLES, type StoreRole } from './managed-store.ts'
import type { Code } from './project.ts'
import type { EventName } from './year.ts'

const CALM_MS = 20_000
/** A machine that reboots is off for so long. */
const OFF_MS = 10_000
const LEAVE_TIMEOUT_MS = 180_000

/** Resolves with a repair if the event is a fault that lasts until then. */
type Act = (cluster: Cluster, random: Random) => Promise<unknown>

export interface Event {
  /** They are drawn like cards, so all come before any comes again. */
  readonly cases: Readonly<Record<string, Act>>
  /** Shuffles the names of the cases, if some orders are better than others. */
  readonly shuffle?: (random: Random) => string[]
  /** How many cases a round draws, if not one. Events whose cases differ much get more. */
  readonly draws?: number
}

/** A case for each machine, by its role in PostgreSQL. */
function atMachines(
  roles: readonly StoreRole[],
  act: (cluster: Cluster, machine: string) => Promise<unknown>,
  prefix = '',
): Record<string, Act> {
  const at = (role: StoreRole): Act => {
    return async (cluster) => act(cluster, await cluster.machineOf(role))
  }
  return Object.fromEntries(roles.map((role) => [prefix + role, at(role)]))
}

async function pushCode(cluster: Cluster): Promise<void> {
  cluster.project.changeCode()
  await cluster.succeed('push')
}

async function pushBug(cluster: Cluster): Promise<void> {
  cluster.project.writeCode('throws')
  const { code, stdout, stderr } = await cluster.aries('push')
  cluster.project.writeCode('right')
  if (code === 0) await cluster.succeed('rollback')
  if (!stderr.includes('is undone')) throw new Error(`no trial undoes a bug: ${stdout}${stderr}`)
}

/** A person rolls the release back, unless the push has undone it. */
async function pushWrongAnswers(cluster: Cluster, kind: Code, hasCheck: boolean): Promise<void> {
  cluster.project.writeCode(kind)
  cluster.project.setCheck(hasCheck)
  const { code, stdout, stderr } = await cluster.aries('push')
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

async function reboot(cluster: Cluster, machine: string): Promise<void> {
  await cluster.shutDown(machine)
  await sleep(OFF_MS)
  cluster.boot(machine)
}

async function joinAndLeave(cluster: Cluster): Promise<void> {
  cluster.project.setNodes(4)
  await cluster.succeed('push')
  cluster.setUp(GUEST)
  await cluster.awaitWhole()
  await sleep(CALM_MS)
  cluster.project.setNodes(3)
  await cluster.succeed('push')
  const hasLeft = (): boolean => cluster.unitOf(nodeBeside(GUEST)).pid === undefined
  await until('the fourth node has left', hasLeft, LEAVE_TIMEOUT_MS)
}

export async function backUp(cluster: Cluster): Promise<void> {
  const primary = await cluster.machineOf('primary')
  const dump = 'pg_dump --format=custom --file="$HOME/aries.dump" aries'
  await cluster.store.run(primary, 'postgres', 'sh', '-c', dump)
}

type Victims = (status: NodeStatusInfo[], cluster: Cluster) => number[]

/** Kills one process of each kind. A cluster without a command has no copy and no relay. */
function crash(...kinds: Victims[]): Act {
  return async (cluster, random) => {
    const output = await cluster.succeed('status', '--json')
    const { status } = JSON.parse(output) as { status: NodeStatusInfo[] }
    const pids = kinds.flatMap((pidsOf) => sample(random, pidsOf(status, cluster), 1))
    if (pids.length === 0) throw new Error('no process is there to be killed')
    for (const pid of pids) process.kill(pid, 'SIGKILL')
    // Members need a moment to notice.
    await sleep(1_000)
  }
}

const members = (wanted: string) => (status: NodeStatusInfo[]) =>
  status.filter(({ role }) => role === wanted).map(({ pid }) => pid)
const children = (wanted: string) => (status: NodeStatusInfo[]) =>
  status.flatMap(({ processes }) =>
    processes.filter(({ role }) => role === wanted).map(({ pid }) => pid),
  )
/** The groups of the copies, because the first process of a copy may be a shell. */
const copies: Victims = (status) =>
  status.flatMap(({ copies: own = [] }) => own.flatMap(({ pid }) => (pid === 0 ? [] : -pid)))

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
  upgrade: { cases: { '': (cluster) => cluster.succeed('restart') } },
  reboot: { draws: 3, cases: atMachines(ROLES, reboot) },
  join: { cases: { '': joinAndLeave } },
  backup: { cases: { '': backUp } },
  crash: {
    draws: 2,
    cases: {
      keeper: crash((_, cluster) => WITH_FRONT.map((id) => cluster.unitOf(id).pid!)),
      front: crash(members('front')),
      node: crash(members('node')),
      host: crash(children('host'), children('relay')),
      pool: crash(children('pool'), copies),
    },
  },
  'power-cut': { cases: atMachines(['standby', 'monitor'], cutPower) },
  'primary-cut': { cases: atMachines(['primary'], cutPower) },
  sick: { draws: 5, cases: sickCases(), shuffle: shuffleSickCases },
}

/**
 * The invariants of pushes:
 *
 * - P1: at rest, all members have one ledger, and serve its accepted release with its code.
 * - P2: at rest, each node has code that reads the state of every worker.
 * - P3: a further push succeeds.
 * - P4: a command that names an outcome is right, unless the store has lost an acceptance that only a dead node knew.
 * - P5: routes and code that fail their trial are not accepted.
 * - P6: without faults, no page is newer than a task, and no task is newer than a worker, unless no worker can get that code.
 * - P7: no process loses the folder of its release.
 * - P8: two runs of `push.before` never overlap, and no release has a second run. `jobs.ts` checks that at each start.
 * - P9: a push with `push.before` is accepted only after that has succeeded, unless the push skips it.
 * - P10: without faults, a check that has passed first undoes a wrong release, unless that has migrated states. It undoes no other release.
 * - P11: a pinned command with `stop-first` never runs twice unless nodes have been cut off (`clock.ts`). At rest, it runs where the accepted release says.
 */
import { isDeepStrictEqual } from 'node:util'
import { type Ledger, outcomeWithoutCommand } from '../../../src/releases/shared/ledger.ts'
import type { Release } from './catalog.ts'
import type { Command } from './commands.ts'
import type { Machine } from './machine.ts'
import type { Member } from './member.ts'
import type { PushWorld } from './world.ts'

export function membersOf({ machines }: PushWorld<Machine>): Member[] {
  return [...machines.values()].flatMap(({ member }) => (member?.config ? [member] : []))
}

/** Code that no worker can get may be accepted while no worker is open. A node that has workers then keeps its own code, and says so. */
export function hasRunnableCode(world: PushWorld<Machine>): boolean {
  return canRun(world.catalog.get(membersOf(world)[0]!.follower.ledger.accepted))
}

function canRun({ fault }: Release): boolean {
  return fault !== 'start' && fault !== 'migrate'
}

/** P1. Undefined: it holds. */
export function whyNotAtRest(world: PushWorld<Machine>): string | undefined {
  const { catalog, machines } = world
  const members = membersOf(world)
  if (members.length < machines.size) return 'a member does not start'
  const { ledger } = members[0]!.follower
  const { code, clock } = catalog.get(ledger.accepted)
  const isRunnable = hasRunnableCode(world)
  for (const { id, follower, config, node } of members) {
    if (follower.ledger.version !== ledger.version) return `${id} has an older or newer ledger`
    if (config!.release !== ledger.accepted) return `${id} serves ${Number(config!.release)}`
    const lacking = ledger.migrations?.find(({ release }) => !follower.folder.has(release))
    if (lacking) return `${id} lacks the migration of ${Number(lacking.release)}`
    if (node && !isRunnable) continue
    if (follower.note !== undefined) return `${id} says: ${follower.note}`
    if (!node) continue
    if (node.deploy.running) return `${id} still deploys`
    for (const process of [node.hosts.current, node.pools.current])
      if (process?.release.code !== code) return `${id} runs ${Number(process?.release.name)}`
  }
  const wanted = clock ? [{ name: clock.name, node: clock.pin }] : []
  const running = [...world.clocks.running.values()]
  if (isRunnable && !isDeepStrictEqual(running, wanted)) return `P11 ${JSON.stringify(running)} run`
  return undefined
}

/** P1. Copies of one version must be equal. */
export function checkLedgers(world: PushWorld<Machine>): void {
  const [first, ...others] = membersOf(world).map(({ follower }) => plain(follower.ledger))
  if (others.some((each) => !isDeepStrictEqual(each, first)))
    world.violate('P1 the members have different ledgers of one version')
}

/** P4. Each release is pushed once. */
export function checkOutcome(
  world: PushWorld<Machine>,
  command: Command,
  ledger: Ledger,
  hasLostStore: boolean,
): void {
  const { violate, migrators } = world
  const { order, result } = command
  const told = /^release \w+ is (accepted|refused|undone|stopped)/.exec(result?.text ?? '')?.[1]
  if (order.release === undefined || told === undefined) return
  const isAccepted = wasAccepted(ledger, order.release)
  if (told === 'accepted' ? !isAccepted : isAccepted && !hasLostStore)
    violate(`P4 the push of ${Number(order.release)} has said "${told}", unlike the ledger`)
  if (migrators.has(order.release) && (told === 'refused' || told === 'undone'))
    violate(`P4 the push of ${Number(order.release)} has said "${told}", but has migrated states`)
}

/** P5. */
export function checkTrial(
  world: PushWorld<Machine>,
  { order, result }: Command,
  ledger: Ledger,
): void {
  const { release, trialMs } = order
  if (release === undefined || trialMs === 0) return
  if (wasAccepted(ledger, release) && /the new code is (undone|stopped)/.test(result?.text ?? ''))
    world.violate(`P5 ${Number(release)} is accepted, although the nodes have undone its code`)
  const { before } = ledger.kept.find((each) => each.release === release) ?? {}
  const areBad = (name: string): boolean => world.catalog.get(name).hasBadRoutes
  if (before !== undefined && areBad(release) && !areBad(before))
    world.violate(`P5 the bad routes of ${Number(release)} are accepted`)
}

/** P6. */
export function checkOrder(world: PushWorld<Machine>): void {
  const members = membersOf(world)
  const nodes = members.flatMap(({ node }) => node ?? [])
  const pages = members
    .filter(({ node }) => !node)
    .map(({ config }) => world.catalog.get(config!.release))
    .filter(canRun)
    // Its pool crashes under the new pages.
    .flatMap(({ code, fault }) => (fault === 'late' ? [] : code))
  const pools = nodes.flatMap(({ servingPools }) => servingPools.map(({ release }) => release))
  const tasks = pools.map(({ code }) => code)
  const runnableTasks = pools.filter(canRun).map(({ code }) => code)
  const workers = nodes.flatMap((node) => [...node.workers.all()].map(({ host }) => host.release))
  if (Math.max(...pages) > Math.min(...tasks)) world.violate('P6 a page is newer than a task')
  if (Math.max(...runnableTasks) > Math.min(...workers.map(({ code }) => code)))
    world.violate('P6 a task is newer than a worker')
}

/** P7. */
export function checkFolders(world: PushWorld<Machine>): void {
  for (const { id, machine, config, node } of membersOf(world)) {
    const lost = [config!.release!, ...(node?.code().inUse ?? [])].find(
      (release) => !machine.disk.has(release),
    )
    if (lost) world.violate(`P7 ${id} runs ${Number(lost)} without its folder`)
  }
}

/** P9. */
export function checkBefore(world: PushWorld<Machine>, { order }: Command, ledger: Ledger): void {
  const { release, beforeMode } = order
  if (release === undefined || beforeMode === 'skip' || !world.catalog.get(release).before) return
  const run = world.beforeRuns.find((each) => each.release === release)
  if (wasAccepted(ledger, release) && run?.state !== 'succeeded')
    world.violate(`P9 ${Number(release)} is accepted, although its job is ${run?.state}`)
}

/** P10. */
export function checkOwnersTest(world: PushWorld<Machine>, command: Command, ledger: Ledger): void {
  const { release } = command.order
  const attempt = ledger.history.find((each) => each.release === release)
  if (!attempt || !command.hasCheckPassedFirst) return
  const { isWrong } = world.catalog.get(release)
  if (isWrong ? attempt.outcome === 'accepted' && !attempt.isFinal : attempt.check === 'failed')
    world.violate(
      `P10 ${Number(release)} is ${attempt.outcome}, and its check has ${attempt.check}`,
    )
}

function wasAccepted({ history }: Ledger, release: string): boolean {
  return history.some(
    (each) => each.release === release && outcomeWithoutCommand(each) === 'accepted',
  )
}

function plain(ledger: Ledger): unknown {
  return JSON.parse(JSON.stringify(ledger))
}

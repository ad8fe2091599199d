/** The order of the steps for several machines, or for one with the user's store. The first machine serves throughout. */
import { isLoopback } from '../base/address.ts'
import type { ClusterMap } from '../config/schema.ts'
import type { Port } from './checks.ts'
import { membersOf, virtualIpsOf } from './cluster-project.ts'
import * as steps from './cluster-steps.ts'
import { freeBytesOf, isStoreInUse, type Layout, type Placed } from './layout.ts'
import { isPrivate, PORTS } from './links.ts'
import { addressOf, mapOf, type Project, settingsOf } from './project.ts'
import type { PlannedStep, Situation } from './situation.ts'
import { type Step, startStep } from './steps.ts'
import * as postgres from './store-steps.ts'

type Chosen = Step | false | undefined | readonly Step[]

export const on = (
  machines: readonly Placed[],
  choose: (machine: Placed) => Chosen,
): PlannedStep[] =>
  machines.flatMap((each) =>
    [choose(each) || []].flat().map((step) => ({ ...step, machine: each.destination })),
  )

/** Its members serve at loopback, although the cluster has several machines. */
export const isAlone = ({ machines }: Layout): boolean =>
  machines.length > 1 &&
  machines[0]!.facts.hasRelease &&
  machines[0]!.facts.sockets.some(
    ({ unit, host, port }) =>
      unit.startsWith('aries-') && isLoopback(host) && port >= PORTS.first && port <= PORTS.last,
  )

/** `usual`: the steps that a machine would get by itself. */
export function clusterSteps(
  layout: Layout,
  project: Project,
  situation: Situation,
  usual: (machine: Placed) => Step[],
): PlannedStep[] {
  const { machines, store } = layout
  const map = mapOf(project.map)
  const [first, others] = [machines.slice(0, 1), machines.slice(1)]
  const pick = (machine: Placed, ...names: string[]): Step[] =>
    usual(machine).filter(({ name }) => names.includes(name))
  const lacksStore = ({ facts }: Placed): boolean => facts.shared.storeInUse !== store.url
  const hasRelease = machines.some(({ facts }) => facts.hasRelease)
  const { facts } = machines[0]!
  const copies = facts.hasRelease && lacksStore(machines[0]!)
  const moves = copies || facts.shared.isMoving || isAlone(layout)
  const keySource = machines.find((each) => each.facts.hasKey) ?? machines[0]!
  const isSeveral = !isLoopback(machines[0]!.host)
  const holds = virtualIpsOf(map).length > 0
  // A running member that read the cluster file first would find SQLite on several machines. One that waits has to stop first.
  const settings = (machine: Placed): Step[] => {
    const both = [
      ...(lacksStore(machine) ? [postgres.useStoreStep(store)] : []),
      ...pick(machine, 'cluster-file'),
    ]
    return machine.facts.hasRelease ? both : both.toReversed()
  }
  const standIn = `aries-node@${map.nodes.find(({ host }) => host === others[0]?.host)?.id}`
  const mayNotHold = (each: Placed): boolean => holds && !each.facts.shared.mayHoldAddresses

  return [
    ...on(machines, (each) => pick(each, 'mark')),
    ...passwordSteps(layout, situation),
    ...on(machines, (each) => pick(each, 'install', 'restore')),
    ...on(machines, (each) => [
      ...pick(each, 'key').map((step) =>
        each === keySource ? step : steps.copyKeyStep(keySource.destination),
      ),
      ...pick(each, 'configure'),
    ]),
    ...on(
      keepersOf(layout),
      ({ facts: { shared, system } }) =>
        !shared.hasPostgresPackages && postgres.packagesStep(postgres.POSTGRES_VERSIONS[system]!),
    ),
    ...on(isSeveral ? machines : [], (each) => {
      const rules = steps.firewallOf(map, each.host, store)
      return each.facts.shared.firewall !== rules && steps.firewallStep(rules)
    }),
    ...on(
      machines,
      (each) => mayNotHold(each) && !each.facts.hasRelease && steps.capabilitiesStep(),
    ),
    ...postgresSteps(layout, situation, machines.some(lacksStore)),
    ...on(first, () => copies && postgres.moveStep(store, 'copy-store')),
    ...on(others, settings),
    // More than one would make the first node, which they cannot reach yet, think that it is cut off.
    ...on(
      moves ? others.slice(0, 1) : [],
      (each) => pick(each, 'start').length > 0 && startStep([standIn], situation.build),
    ),
    ...on(first, (each) => [...settings(each), ...pick(each, 'start')]),
    ...on(first, () => moves && postgres.moveStep(store, 'move-store')),
    ...on(others, (each) => pick(each, 'start')),
    ...on(
      hasRelease && isSeveral ? machines : [],
      (each) =>
        (moves || pick(each, 'start').length > 0) &&
        steps.serveStep(membersOf(map).filter(({ host }) => host === each.host)),
    ),
    ...on(machines, (each) => pick(each, 'restart')),
    ...on(
      machines,
      (each) => mayNotHold(each) && each.facts.hasRelease && steps.capabilitiesStep(),
    ),
    ...(hasRelease && holds ? addressSteps(layout, project) : []),
  ]
}

/** Another program at one of these would be in the way, or lose its clients to the firewall. */
export function furtherPortsOf({ machines, store }: Layout, map: ClusterMap, host: string): Port[] {
  return (machines.length > 1 ? steps.closedPortsOf(map, host, store) : []).map((port) => ({
    transport: 'tcp',
    host: '0.0.0.0',
    port,
    purpose: 'members',
  }))
}

const keepersOf = ({ machines, store }: Layout): Placed[] =>
  postgres.rolesOf(store).map(([, host]) => machines.find((each) => each.host === host)!)

/** Until the store holds data, `--store` can correct its URL and its password. */
function passwordSteps({ machines, store }: Layout, { storeUrl }: Situation): PlannedStep[] {
  const isAnew = storeUrl !== undefined && !isStoreInUse(machines)
  const lacking = machines.filter(({ facts }) => isAnew || facts.shared.store?.url !== store.url)
  const source = machines.find((each) => !lacking.includes(each)) ?? machines[0]!
  return on(lacking, (each) =>
    postgres.passwordStep(store, each === source ? undefined : source.destination),
  )
}

function postgresSteps(
  layout: Layout,
  { build, heir }: Situation,
  isNeeded: boolean,
): PlannedStep[] {
  const keepers = keepersOf(layout)
  const [monitor, ...servers] = keepers
  if (monitor === undefined) return []
  const freeBytes = Math.min(...servers.map(freeBytesOf))
  const roles = postgres.rolesOf(layout.store)
  const due = on(keepers, (each) => {
    const { postgresBuild, isPostgresUp } = each.facts.shared
    const [first, host] = roles[keepers.indexOf(each)]!
    const role = first === 'primary' && host === heir ? 'standby' : first
    return (
      (postgresBuild !== build.hash || !isPostgresUp) &&
      postgres.postgresStep({ role, host, monitor, freeBytes }, build)
    )
  })
  return [...due, ...on([monitor], () => (isNeeded || due.length > 0) && postgres.standbyStep())]
}

/** Before the first push, no front holds an address. */
function addressSteps({ machines }: Layout, project: Project): PlannedStep[] {
  const map = mapOf(project.map)
  const addresses = virtualIpsOf(map)
  const [port] = (settingsOf(project.config).listeners ?? []).flatMap((each) => {
    const address = addressOf(each)
    return address && !isLoopback(address.host) ? address.port : []
  })
  return on(machines, ({ host, facts }) => {
    const front = map.fronts.find((each) => each.host === host)
    return (
      front &&
      port !== undefined &&
      facts.shared.movedAddresses !== addresses.join(' ') &&
      steps.moveAddressStep(front.id, addresses, port)
    )
  })
}

export function clusterWarnings({ machines }: Layout, map: ClusterMap): string[] {
  if (virtualIpsOf(map).length === 0) return []
  if (!machines.some(({ facts }) => facts.hasRelease))
    return ['run set-up again after the first push, which then tests that the virtual IP moves']
  return machines
    .filter(({ facts }) => facts.hasRelease && !facts.shared.mayHoldAddresses)
    .map(
      ({ destination }) =>
        `${destination}: its front needs further rights for the virtual IP, so it restarts: new clients wait for some seconds, and responses that need more than 2 s are cut`,
    )
}

/** Where the records of DNS should lead. */
export function entrancesOf({ machines }: Layout, map: ClusterMap): string[] {
  const virtual = virtualIpsOf(map)
  if (virtual.length > 0) return virtual
  return machines.map(
    ({ addresses, facts, host }) =>
      [...addresses, ...facts.addresses].find(
        (each) => !each.includes(':') && !isPrivate(each) && !isLoopback(each),
      ) ?? host,
  )
}

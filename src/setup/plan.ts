/** The pure core of set-up: from the project and the facts of its machines to refusals, warnings and steps. */
import { isLoopback } from '../base/address.ts'
import { memberListens } from '../config/listens.ts'
import type { ClusterMap } from '../config/schema.ts'
import { formatFile } from '../config/text/problems.ts'
import { type Build, compareBuilds } from '../packaging/build.ts'
import * as checks from './checks.ts'
import { clusterSteps, clusterWarnings, entrancesOf, furtherPortsOf } from './cluster-plan.ts'
import { membersOf, withMachines, withOneMachine } from './cluster-project.ts'
import { type Layout, layoutOf } from './layout.ts'
import {
  addressOf,
  destinationsOf,
  domainsOf,
  edited,
  mapOf,
  type Project,
  settingsOf,
} from './project.ts'
import * as restore from './restore.ts'
import type { Machine, PlannedStep, Situation } from './situation.ts'
import * as steps from './steps.ts'

export interface Plan {
  /** If there is one, there are no steps. */
  readonly refusals: readonly string[]
  readonly warnings: readonly string[]
  readonly steps: readonly PlannedStep[]
  /** As it is after the steps. */
  readonly project: Project
  /** Absent for one machine with SQLite. */
  readonly layout?: Layout | undefined
  /** Where the records of DNS should lead. */
  readonly entrances: readonly string[]
}

export const refusedPlan = (project: Project, refusals: readonly string[]): Plan => ({
  refusals,
  warnings: [],
  steps: [],
  project,
  entrances: [],
})

export function planOf(situation: Situation): Plan {
  const { project: before, machines, domains, dns, backup, build } = situation
  const refused = (refusals: string[]): Plan => refusedPlan(before, refusals)
  const ofEach = (find: (machine: Machine) => string | readonly string[] | undefined): string[] =>
    machines.flatMap((each) =>
      [find(each) ?? []].flat().map((words) => `${each.destination}: ${words}`),
    )

  const first = machines[0]!
  const given = restore.mustRestore(first.facts, backup) ? withOneMachine(before) : before
  const { cluster } = mapOf(before.map)
  const unfit = [
    ...ofEach(
      ({ facts, isNamed }) =>
        checks.systemRefusal(facts) ??
        checks.ownerRefusal(facts, cluster, isNamed) ??
        restore.restoreRefusal(facts, backup, cluster, build),
    ),
    ...projectRefusals({ ...situation, project: given }),
  ]
  if (unfit.length > 0) return refused(unfit)

  const single = edited(given, {
    destination: first.isNamed ? undefined : first.destination,
    isNew:
      machines.every(({ facts }) => facts.cluster === undefined) &&
      membersOf(mapOf(given.map)).every(({ host }) => isLoopback(host)),
    domains,
    hasIpv6: machines.every(({ facts }) => facts.hasIpv6),
  })
  const layout = layoutOf(situation, single)
  if (Array.isArray(layout)) return refused(layout)
  const hosts = layout?.machines.map(({ host }) => host) ?? []
  const added = machines
    .slice(1)
    .flatMap(({ isNamed, destination }) => (isNamed ? [] : destination))
  const project =
    hosts.length > 1 ? withMachines(single, added, hosts, situation.virtualIps ?? []) : single
  const map = mapOf(project.map)
  const placeOf = (machine: Machine): Place => {
    const host = hosts[machines.findIndex(({ destination }) => destination === machine.destination)]
    const isHere = (member: { host: string }): boolean => hosts.length < 2 || member.host === host
    return {
      ...machine,
      layout,
      host,
      nodes: map.nodes.filter(isHere),
      fronts: map.fronts.filter(isHere),
    }
  }
  const refusals = ofEach((machine) => machineRefusals(placeOf(machine), project, situation))
  if (refusals.length > 0) return refused(refusals)

  const own = machines.flatMap(({ addresses, facts }) => [...addresses, ...facts.addresses])
  const entrances = layout ? entrancesOf(layout, map) : own.slice(0, 1)
  const usual = (machine: Machine) => machineSteps(placeOf(machine), project, situation)
  return {
    refusals,
    layout,
    entrances,
    warnings: [
      ...(layout ? clusterWarnings(layout, map) : []),
      ...ofEach(({ facts }) => [
        ...checks.machineWarnings(facts),
        ...restore.restoreWarnings(facts, backup),
      ]),
      ...domainsOf(settingsOf(project.config)).flatMap((domain) =>
        checks.domainWarnings(domain, dns.get(domain) ?? [], [...own, ...entrances], entrances),
      ),
    ],
    // The project comes first: a machine that it does not name would look like that of another project to the next run.
    steps: [
      ...projectSteps(before, project),
      ...(layout
        ? clusterSteps(layout, project, situation, usual)
        : usual(first).map((step) => ({ ...step, machine: first.destination }))),
    ],
    project,
  }
}

/** A machine with its members. */
type Place = Machine &
  Pick<ClusterMap, 'nodes' | 'fronts'> & {
    readonly layout: Layout | undefined
    readonly host: string | undefined
  }

export const projectSteps = (before: Project, project: Project): steps.Step[] =>
  (['config', 'map'] as const)
    .filter((name) => project[name].text !== before[name].text)
    .map((name) => ({
      name: 'project',
      title: `write ${formatFile(project[name].file)}`,
      write: project[name],
    }))

function projectRefusals({ project, machines, backup, storeUrl, build }: Situation): string[] {
  const map = formatFile(project.map.file)
  const named = destinationsOf(settingsOf(project.config))
  const { nodes, fronts } = mapOf(project.map)
  const remote = [...nodes, ...fronts].find(
    ({ host, bind = host, adminHost = host }) => ![host, bind, adminHost].every(isLoopback),
  )
  if (backup && (machines.length > 1 || storeUrl !== undefined))
    return [
      'a backup is restored onto one machine; name only that one, and add machines or --store in a further run',
    ]
  // Only this Aries can tell whether the release suits several machines.
  const { facts, destination } = machines[0]!
  if (
    facts.hasRelease &&
    !machines.every(({ isNamed }) => isNamed) &&
    !backup &&
    !isSame(build, facts.installed)
  )
    return [
      `${destination} has another Aries; upgrade it with \`aries setup\` before you add machines`,
    ]
  // The last machine of several keeps its address.
  if (remote && (named.length < 2 || machines.length < 2) && !facts.shared.firewall)
    return [
      `${map} has ${remote.id} at an address that other machines can reach, as for a cluster that was set up by hand; go on by hand (docs/reference/manual-setup.md), or give all members only the host 127.0.0.1`,
    ]
  return nodes.length > 0 && fronts.length > 0 ? [] : [`${map} needs a front and a node`]
}

function machineRefusals(
  place: Place,
  project: Project,
  { build, mayGoBack }: Situation,
): string[] {
  const { facts } = place
  return [
    ...checks.versionRefusals(facts, build, mayGoBack),
    ...checks.portRefusals(facts, portsOf(project, place)),
    ...(isSame(build, facts.installed) ? [] : checks.diskRefusals(facts)),
    ...checks.clockRefusals(facts),
  ]
}

function portsOf(project: Project, { fronts, nodes, layout, host }: Place): checks.Port[] {
  const ofMembers = [...fronts, ...nodes].flatMap((member) => memberListens(member, '', []))
  const further = layout && host ? furtherPortsOf(layout, mapOf(project.map), host) : []
  return [
    ...(settingsOf(project.config).listeners ?? [])
      .flatMap((each) => addressOf(each) ?? [])
      .map((address) => ({ ...address, transport: 'tcp', purpose: 'listener' }) as const),
    ...ofMembers,
    ...further.filter(({ port }) => !ofMembers.some((each) => each.port === port)),
  ]
}

const isSame = (own: Build, other: Build | undefined): boolean =>
  other !== undefined && compareBuilds(own, other) === 'same'

function machineSteps(place: Place, project: Project, { build, backup }: Situation): steps.Step[] {
  const { facts: found, nodes, fronts, layout } = place
  const restores = restore.mustRestore(found, backup)
  const facts = restores ? restore.afterRestore(found) : found
  const { cluster, epoch } = mapOf(project.map)
  const { hasRelease } = facts
  // From the first release on, pushes bring the cluster file, but not the machines that set-up adds.
  const needsMap = hasRelease
    ? facts.map === '' ||
      (!isLoopback(place.host ?? '127.0.0.1') &&
        mapOf({ ...project.map, text: facts.map }).epoch < epoch)
    : facts.map !== project.map.text ||
      (layout !== undefined && facts.shared.storeInUse !== layout.store.url)
  const waiting = needsMap && !hasRelease ? facts.units.map(({ name }) => name) : []
  const units = facts.units.filter(({ name }) => !waiting.includes(name))
  const wanted = [
    ...nodes.map(({ id }) => `aries-node@${id}`),
    ...fronts.map(({ id }) => `aries-front@${id}`),
  ]
  const down = wanted.filter(
    (name) => !units.some((each) => each.name === name && each.isActive && each.isEnabled),
  )
  const outdated = units
    .filter((each) => each.isActive && !isSame(build, each.build))
    .map(({ name }) => name)
    .toSorted((a, b) => wanted.indexOf(a) - wanted.indexOf(b))
  return [
    facts.cluster === undefined && steps.markStep(cluster),
    !isSame(build, facts.installed) &&
      steps.installStep(
        build,
        checks.ARCHITECTURES[facts.arch]!,
        hasRelease && facts.acceptsPushes && !restores,
      ),
    restores && restore.restoreStep(backup, found),
    !facts.hasKey && steps.keyStep(),
    !facts.acceptsPushes && steps.configStep(),
    needsMap && steps.mapStep(project.map.text, waiting),
    down.length > 0 && steps.startStep(down, build),
    outdated.length > 0 && steps.restartStep(outdated, build, hasRelease),
  ].filter((step) => step !== false)
}

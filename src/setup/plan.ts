/** The pure core of set-up: from the project and the facts of its machines to refusals, warnings and steps. */
import { isLoopback } from '../base/address.ts'
import { memberListens } from '../config/listens.ts'
import type { ClusterMap } from '../config/schema.ts'
import { formatFile } from '../config/text/problems.ts'
import { type Build, compareBuilds } from '../packaging/build.ts'
import * as checks from './checks.ts'
import type { Facts } from './facts.ts'
import {
  addressOf,
  destinationsOf,
  domainsOf,
  edited,
  mapOf,
  type Project,
  type Settings,
  settingsOf,
} from './project.ts'
import * as restore from './restore.ts'
import * as steps from './steps.ts'

export interface Machine {
  /** As the user has named it to `ssh`. */
  readonly destination: string
  /** The files of the project name it, perhaps with another login or by an alias. */
  readonly isNamed: boolean
  /** Those at which this computer finds it. Behind NAT, the machine does not know them. */
  readonly addresses: readonly string[]
  readonly facts: Facts
}

export interface Situation {
  readonly project: Project
  readonly machines: readonly Machine[]
  /** The Aries that runs the command. */
  readonly build: Build
  /** Those to add to the project. */
  readonly domains: readonly string[]
  /** The addresses of all domains of the project. */
  readonly dns: ReadonlyMap<string, readonly string[]>
  readonly mayGoBack: boolean
  /** The one to restore. */
  readonly backup?: restore.Backup | undefined
}

/** `machine` is absent for a step in the project. */
export type PlannedStep = steps.Step & { readonly machine?: string }

export interface Plan {
  /** If there is one, there are no steps. */
  readonly refusals: readonly string[]
  readonly warnings: readonly string[]
  readonly steps: readonly PlannedStep[]
  /** As it is after the steps. */
  readonly project: Project
}

export function planOf(situation: Situation): Plan {
  const { project: before, machines, domains, dns, backup, build } = situation
  const refused = (refusals: string[]): Plan => ({
    refusals,
    warnings: [],
    steps: [],
    project: before,
  })
  const ofEach = (find: (machine: Machine) => string | readonly string[] | undefined): string[] =>
    machines.flatMap((each) =>
      [find(each) ?? []].flat().map((words) => `${each.destination}: ${words}`),
    )

  const { cluster } = mapOf(before.map)
  const unfit = [
    ...ofEach(
      ({ facts, isNamed }) =>
        checks.systemRefusal(facts) ??
        checks.ownerRefusal(facts, cluster, isNamed) ??
        restore.restoreRefusal(facts, backup, cluster, build),
    ),
    ...projectRefusals(situation),
  ]
  if (unfit.length > 0) return refused(unfit)

  const first = machines[0]!
  const project = edited(before, {
    destination: first.isNamed ? undefined : first.destination,
    isNew: machines.every(({ facts }) => facts.cluster === undefined),
    domains,
    hasIpv6: machines.every(({ facts }) => facts.hasIpv6),
  })
  const refusals = ofEach(({ facts }) => machineRefusals(facts, project, situation))
  if (refusals.length > 0) return refused(refusals)

  const own = machines.flatMap(({ addresses, facts }) => [...addresses, ...facts.addresses])
  return {
    refusals,
    warnings: [
      ...ofEach(({ facts }) => [
        ...checks.machineWarnings(facts),
        ...restore.restoreWarnings(facts, backup),
      ]),
      ...domainsOf(settingsOf(project.config)).flatMap((domain) =>
        checks.domainWarnings(domain, dns.get(domain) ?? [], own),
      ),
    ],
    // The project comes first: a machine that it does not name would look like that of another project to the next run.
    steps: [
      ...(['map', 'config'] as const)
        .filter((name) => project[name].text !== before[name].text)
        .map((name) => writeStep(project, name)),
      ...machines.flatMap(({ destination, facts }) =>
        machineSteps(facts, project, situation).map((step) => ({
          ...step,
          machine: destination,
        })),
      ),
    ],
    project,
  }
}

function writeStep(project: Project, name: keyof Project): steps.Step {
  return { name: 'project', title: `write ${formatFile(project[name].file)}`, write: project[name] }
}

function projectRefusals({ project, machines, backup }: Situation): string[] {
  const [config, map] = [project.config, project.map].map(({ file }) => formatFile(file))
  const named = destinationsOf(settingsOf(project.config))
  const { nodes, fronts } = mapOf(project.map)
  const remote = [...nodes, ...fronts].find(
    ({ host, bind = host, adminHost = host }) => ![host, bind, adminHost].every(isLoopback),
  )
  if (machines.length > 1) return ['set-up makes a cluster of one machine; name only one']
  if (named.length > 0 && !machines[0]!.isNamed && !backup)
    return [
      `${config} names ${named.join(' and ')} as the machine of this project; if ${machines[0]!.destination} is that machine, or replaces it, write it into \`ssh\` there`,
    ]
  if (remote)
    return [
      `${map} has ${remote.id} at an address that other machines can reach, as for a cluster that was set up by hand; go on by hand (docs/reference/manual-setup.md), or give all members only the host 127.0.0.1`,
    ]
  return nodes.length > 0 && fronts.length > 0 ? [] : [`${map} needs a front and a node`]
}

function machineRefusals(
  facts: Facts,
  project: Project,
  { build, mayGoBack }: Situation,
): string[] {
  return [
    ...checks.versionRefusals(facts, build, mayGoBack),
    ...checks.portRefusals(facts, portsOf(settingsOf(project.config), mapOf(project.map))),
    ...(isSame(build, facts.installed) ? [] : checks.diskRefusals(facts)),
    ...checks.clockRefusals(facts),
  ]
}

function portsOf({ listeners }: Settings, { fronts, nodes }: ClusterMap): checks.Port[] {
  return [
    ...(listeners ?? [])
      .flatMap((each) => addressOf(each) ?? [])
      .map((address) => ({ ...address, transport: 'tcp', purpose: 'listener' }) as const),
    ...[...fronts, ...nodes].flatMap((member) => memberListens(member, '', [])),
  ]
}

const isSame = (own: Build, other: Build | undefined): boolean =>
  other !== undefined && compareBuilds(own, other) === 'same'

function machineSteps(found: Facts, project: Project, { build, backup }: Situation): steps.Step[] {
  const restores = restore.mustRestore(found, backup)
  const facts = restores ? restore.afterRestore(found) : found
  const { cluster, nodes, fronts } = mapOf(project.map)
  const { hasRelease } = facts
  // From the first release on, pushes bring the cluster file.
  const needsMap = hasRelease ? facts.map === '' : facts.map !== project.map.text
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

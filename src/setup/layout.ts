/** Which address each machine has in the cluster and where the store is, or why that cannot be. */
import { isDeepStrictEqual } from 'node:util'
import { isLoopback } from '../base/address.ts'
import { namesLocalService } from '../config/growth.ts'
import { sqliteFile } from '../config/store.ts'
import { formatFile } from '../config/text/problems.ts'
import type { Store } from './cluster-facts.ts'
import { membersOf, virtualIpsOf } from './cluster-project.ts'
import { type Candidate, chooseHosts, linkRefusals, PORTS, usableAddresses } from './links.ts'
import { mapOf, type Project, settingsOf } from './project.ts'
import type { Machine, Situation } from './situation.ts'
import { ownStore, rolesOf, shippedStore } from './store-steps.ts'

const STORE_BYTES = 2 * 2 ** 30

export interface Placed extends Machine {
  /** The address of its members. */
  readonly host: string
}

export interface Layout {
  /** The first is the one with which the cluster began. */
  readonly machines: readonly Placed[]
  readonly store: Store
  /** The pairs to test. Empty if the cluster file has all machines. */
  readonly candidates: readonly Candidate[]
}

export const freeBytesOf = ({ facts }: Machine): number =>
  facts.disks.find(({ folder }) => folder === '/var')?.freeBytes ?? STORE_BYTES

/** It holds data, so it must not be exchanged. */
export const isStoreInUse = (machines: readonly Machine[]): boolean =>
  machines.some(({ facts }) => facts.hasRelease && facts.shared.storeInUse !== undefined)

/** Undefined: one machine with SQLite. A list: the refusals. */
export function layoutOf(situation: Situation, project: Project): Layout | string[] | undefined {
  const { machines, links, storeUrl, virtualIps = [] } = situation
  const map = mapOf(project.map)
  const members = membersOf(map)
  const noted = machines.map(({ facts }) => facts.shared.store).find((each) => each !== undefined)
  const chosen = storeUrl === undefined ? noted : ownStore(storeUrl)
  if (machines.length === 1 && virtualIps.length > 0)
    return ['a virtual IP moves between machines, so it needs several']
  if (machines.length === 1 && chosen === undefined) return undefined
  if (machines.length === 2 && chosen === undefined)
    return [
      "two machines cannot keep a store that survives the loss of either, since neither can tell the other's death from a cut cable; name three, or bring a PostgreSQL with --store. If the project's machine only has a new address, edit `ssh` in its configuration",
    ]

  const stale = staleRefusals(machines, project)
  if (stale.length > 0) return stale

  const candidates = candidatesOf(situation, project)
  const unplaced = candidates
    .filter(
      ({ hosts }, i) =>
        hosts.length === 0 || candidates.slice(0, i).some((each) => each.hosts[0] === hosts[0]),
    )
    .map(
      ({ destination }) => `${destination}: it has no IPv4 address of its own; is it named twice?`,
    )
  if (unplaced.length > 0) return unplaced

  const hosts = chooseHosts(candidates, links)
  const placed = machines.map((machine, i) => ({ ...machine, host: hosts[i]! }))
  const isListed = (host: string): boolean => members.some((member) => member.host === host)
  const layout = {
    machines: placed,
    store: chosen ?? shippedStore(hosts.slice(0, 2), hosts[2]!),
    candidates: hosts.every(isListed) ? [] : candidates,
  }
  const refusals = [
    ...members
      .filter(({ host }) => !isLoopback(host) && !hosts.includes(host))
      .map(
        ({ id, host }) =>
          `${formatFile(project.map.file)} has ${id} at ${host}, which none of the machines in \`ssh\` has`,
      ),
    ...(machines.length > 1 ? memberRefusals(project, placed) : []),
    ...virtualIps
      .filter(
        (each) =>
          !virtualIpsOf(map).includes(each) &&
          machines.some(({ facts }) => facts.addresses.includes(each)),
      )
      .map(
        (each) =>
          `${each} is the address of a machine; a virtual IP is an unused address of their network`,
      ),
    ...storeRefusals(layout, noted, project, situation.heir),
    ...(links ? linkRefusals(candidates, hosts, links) : []),
  ]
  return refusals.length > 0 ? refusals : layout
}

/** The firewalls would shut out the machines that a colleague has added. `after`: what this run makes of the project. */
export function staleRefusals(
  machines: readonly Machine[],
  { map }: Project,
  after = map,
): string[] {
  const ahead = machines.find(({ facts }) => {
    const found = facts.map && mapOf({ ...map, text: facts.map })
    return found && found.epoch > mapOf(map).epoch && !isDeepStrictEqual(found, mapOf(after))
  })
  return ahead
    ? [
        `${ahead.destination} has a later cluster file than ${formatFile(map.file)}; get the files that set-up has changed from your repository`,
      ]
    : []
}

export function candidatesOf(
  { machines, virtualIps = [] }: Situation,
  project: Project,
): Candidate[] {
  const map = mapOf(project.map)
  const virtual = [...virtualIpsOf(map), ...virtualIps]
  return machines.map(({ destination, facts: { addresses } }, i): Candidate => {
    const own = membersOf(map).find(
      ({ host }) => addresses.includes(host) || (i === 0 && machines.length === 1),
    )
    const others = machines.flatMap(({ facts }, k) => (k === i ? [] : facts.addresses))
    return {
      destination,
      hosts: own ? [own.host] : usableAddresses(addresses, [...others, ...virtual]),
    }
  })
}

function memberRefusals({ map }: Project, machines: readonly Placed[]): string[] {
  const { nodes, fronts } = mapOf(map)
  const file = formatFile(map.file)
  const members = [...nodes, ...fronts]
  const odd = members.find((member) => {
    const ports = [member.gossip, member.admin, ...('data' in member ? [member.data] : [])]
    return (
      member.bind ??
      member.adminHost ??
      ports.some((port) => port < PORTS.first || port > PORTS.last)
    )
  })
  if (odd)
    return [
      `in ${file}, give ${odd.id} ports from ${PORTS.first} to ${PORTS.last}, and neither \`bind\` nor \`adminHost\``,
    ]
  if (!members.some(({ host }) => isLoopback(host))) return []
  if (members.length > 2)
    return [`before you add machines, cut ${file} to one node and one front, and push`]
  const serving = machines.slice(1).find(({ facts }) => facts.hasRelease)
  return serving
    ? [
        `${serving.destination} has a site, but ${file} has only the first machine of \`ssh\`; get the files that set-up has changed from your repository`,
      ]
    : []
}

function storeRefusals(
  { machines, store }: Layout,
  noted: Store | undefined,
  { config }: Project,
  heir: string | undefined,
): string[] {
  const isInUse = isStoreInUse(machines)
  if (noted && noted.url !== store.url && (isInUse || noted.monitor))
    return [
      'the machines already have another store; to leave it, restore a backup onto a bare machine, and add machines with --store',
    ]
  if (machines.length > 1 && namesLocalService(store.url))
    return [
      'the store is at localhost, which is another place on each machine; several need one that all of them reach',
    ]
  const written = settingsOf(config).store
  if (written !== undefined && sqliteFile(String(written)) === undefined && !isInUse)
    return [
      `${formatFile(config.file)} names a store of its own; before the first push, name it with --store instead, and later go on by hand (docs/reference/manual-setup.md)`,
    ]
  const keepers = rolesOf(store).flatMap(
    ([, host]) => machines.find((each) => each.host === host) ?? [],
  )
  if (keepers.length < rolesOf(store).length)
    return [
      `the store is on ${rolesOf(store)
        .map(([, host]) => host)
        .join(', ')}; \`ssh\` must name these machines`,
    ]
  if (new Set(keepers.map(({ facts }) => facts.system)).size > 1)
    return [
      `the three machines of the store need the same version of PostgreSQL, and so the same system, but ${keepers.map(({ destination, facts }) => `${destination} has ${facts.system}`).join(', ')}`,
    ]
  return keepers.flatMap((machine) => {
    const { shared } = machine.facts
    if (shared.postgresBuild !== undefined && shared.hasPostgresData) return []
    const words =
      isInUse && machine.host !== heir
        ? `it has lost its part of the store; if it was installed anew, run \`aries setup --replace ${machine.destination} ${machine.destination}\``
        : shared.hasPostgresData && !shared.store
          ? 'it has a store in /var/lib/postgresql/aries that set-up has not made; name it with --store, or name another machine'
          : freeBytesOf(machine) < STORE_BYTES &&
            'the store needs 2 GiB free in /var; delete files, or enlarge the disk'
    return words ? `${machine.destination}: ${words}` : []
  })
}

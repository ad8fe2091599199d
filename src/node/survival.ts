/** Whether the cluster would go on after the loss of any one machine. Pure. A machine is the address of its members. */
import { isLoopback } from '../base/address.ts'
import { isMinority, isSeen, quorumOf, votersOf } from '../gossip/quorum.ts'
import type { KnownMember, LoadVector } from '../gossip/types.ts'
import { MEMORY_FULL } from '../placement/limits.ts'
import { USABLE_SHARE } from '../sickness/room.ts'
import type { Redundancy } from '../store/store.ts'
import type { Risk } from '../wire/rpc.ts'

type Pinned = Iterable<readonly [name: string, { readonly pin?: readonly string[] | undefined }]>

export interface SurvivalFacts {
  readonly members: readonly KnownMember[]
  readonly commands: Pinned
  readonly classes: Pinned
  /** The memory of the copies with a `count` on a node. */
  readonly copyBytesOn?: (node: string) => number
  /** Undefined: it does not answer, or has not been looked at yet. */
  readonly store: Redundancy | 'file' | undefined
}

/** Empty: it would. */
export function risksOf(facts: SurvivalFacts): Risk[] {
  const { members, commands, classes, store, copyBytesOn = () => 0 } = facts
  if (machinesOf(members).length < 2) return [{ cause: 'machines', words: 'it has one machine' }]
  const alive = members.filter(isSeen)
  const nodes = alive.filter(({ role }) => role === 'node')
  const pinRisks = (kind: string, pinned: Pinned): Risk[] =>
    [...pinned].flatMap(([name, { pin }]) =>
      pin && machinesOf(nodes.filter(({ id }) => pin.includes(id))).length < 2
        ? { cause: 'pin', words: `the ${kind} ${name} is pinned to ${pin.join(', ')}` }
        : [],
    )
  return [
    ...storeRisks(store),
    ...memberRisks(members, alive),
    ...roomRisks(nodes, copyBytesOn),
    ...pinRisks('command', commands),
    ...pinRisks('class', classes),
  ]
}

const machineOf = ({ host }: KnownMember): string => (isLoopback(host) ? 'localhost' : host)
const machinesOf = (members: readonly KnownMember[]): string[] => [
  ...new Set(members.map(machineOf)),
]

function storeRisks(store: SurvivalFacts['store']): Risk[] {
  if (store === 'file') return [{ cause: 'machines', words: 'the store is an SQLite file' }]
  if (store === undefined) return [{ cause: 'unknown', words: 'the store has not answered' }]
  const risks: Risk[] = []
  if (store.lacksStandby)
    risks.push({ cause: 'standby', words: "the store's standby is behind or away" })
  if (store.monitor === 'away')
    risks.push({ cause: 'monitor', words: "the store's monitor or its watcher is away" })
  if (store.monitor === 'unknown')
    risks.push({ cause: 'unknown', words: 'Aries cannot see whether the store fails over' })
  return risks
}

function memberRisks(members: readonly KnownMember[], alive: readonly KnownMember[]): Risk[] {
  const scarce = (['front', 'node'] as const).filter((role) => {
    const has = (member: KnownMember): boolean => member.role === role
    return members.some(has) && machinesOf(alive.filter(has)).length < 2
  })
  if (scarce.length > 0)
    return scarce.map((role) => ({
      cause: 'machines',
      words: `no second machine has a running ${role}`,
    }))
  const { seen, of } = quorumOf(members)
  const needed = [...Map.groupBy(votersOf(alive), machineOf)].flatMap(([machine, own]) =>
    isMinority({ seen: seen - own.length, of }) ? machine : [],
  )
  if (needed.length === 0) return []
  const words = `fewer than half of the nodes would be left without ${needed.join(' or ')}`
  return [{ cause: 'machines', words }]
}

/** All the work of a machine's cores goes to the others, but of its memory only the states of its workers and its counted copies. */
function roomRisks(nodes: readonly KnownMember[], copyBytesOn: (node: string) => number): Risk[] {
  const machines = Array.from(
    Map.groupBy(
      nodes.filter(({ load }) => load),
      machineOf,
    ),
    ([name, own]) => {
      // The nodes of a machine report the same cores and memory.
      const { cpu, cpuCapacity, memoryBytes, memoryBytesMax } = own[0]!.load!
      const takes = own.some(({ meta }) => !meta.draining && !meta.cordoned)
      const spare = (free: number): number => (takes ? Math.max(0, free) : 0)
      return {
        name,
        CPU: { work: cpu, spare: spare(USABLE_SHARE * cpuCapacity - cpu) },
        memory: {
          work: own.reduce((sum, { id, load }) => sum + stateBytesOf(load!) + copyBytesOn(id), 0),
          spare: spare(MEMORY_FULL * memoryBytesMax - memoryBytes),
        },
      }
    },
  )
  if (machines.length < 2) return []
  return (['CPU', 'memory'] as const).flatMap((what) => {
    const spare = machines.reduce((sum, each) => sum + each[what].spare, 0)
    const full = machines.filter(({ [what]: own }) => own.work > spare - own.spare)
    const names = full.map(({ name }) => name).join(' or ')
    return names
      ? { cause: 'room', words: `the others lack the ${what} for the work of ${names}` }
      : []
  })
}

const stateBytesOf = ({ classes }: LoadVector): number =>
  classes.reduce((sum, { workers, stateBytes }) => sum + workers * stateBytes, 0)

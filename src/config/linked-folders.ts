/** What the linked folders of a project mean for its commands, tasks and workers. Each machine has its own folders, which outlive a copy. */
import { isLoopback, plainHost } from '../base/address.ts'
import type { ConfigDocument } from './document.ts'
import type { CommandConfig } from './schema/command.ts'
import { type LinkedFolder, linkedPathOf } from './schema/plain.ts'
import type { ClusterMap, Config } from './schema.ts'

/** Frameworks and tools make the files in these folders again when they are missing. */
const KNOWN_CACHES =
  /(?:^|\/)(?:\.next\/cache|\.cache|__pycache__|tmp\/cache|var\/cache|bootstrap\/cache)(?:\/|$)/

/** A link there would hide the build, or let the pages of one release outlive it. */
const NEXT_BUILD = /(?:^|\/)\.next(?:$|\/(?:server|static)(?:$|\/))/

interface Places {
  readonly nodes: readonly { readonly id: string; readonly host: string }[]
  /** Set if further nodes may join. */
  readonly join?: unknown
}

export interface LinkedVerdict {
  /** The default. Two copies must not write to the files of a program that expects to be alone. */
  readonly lifecycle: 'start-first' | 'stop-first'
  /** The indexes of the folders in which copies on different machines would find different data. */
  readonly divided: readonly number[]
}

/** Pure. */
export function judgeLinkedFolders(
  folders: readonly LinkedFolder[],
  { pin, copies, count }: Pick<CommandConfig, 'pin' | 'copies' | 'count'>,
  { nodes, join }: Places,
): LinkedVerdict {
  const kinds = folders.map(kindOf)
  const machineOf = (id: string): string =>
    machineAt(nodes.find((node) => node.id === id)?.host ?? id)
  const ids = new Set(pin ?? nodes.map(({ id }) => id))
  const mayGrow = pin === undefined && join !== undefined
  const isAlone = !mayGrow && ids.size === 1 && (count ?? copies) === 1
  const hasData = kinds.some((kind) => kind !== 'cache')
  const isSpread = mayGrow || new Set([...ids].map(machineOf)).size > 1
  return {
    lifecycle: count === 1 || (isAlone && hasData) ? 'stop-first' : 'start-first',
    divided: kinds.flatMap((kind, i) => (isSpread && kind === 'data' ? i : [])),
  }
}

/** The same for the hosts of all members on one machine. */
export function machineAt(host: string): string {
  return isLoopback(host) ? 'loopback' : plainHost(host)
}

function kindOf(folder: LinkedFolder): 'cache' | 'shared' | 'data' {
  if (typeof folder !== 'string') return folder.kind
  return KNOWN_CACHES.test(linkedPathOf(folder)) ? 'cache' : 'data'
}

export interface BeforePlace {
  /** Such as "the command notes". */
  readonly owner: string
  readonly nodes: readonly string[]
  /** Only the machines of these nodes have the data of the linked folders. */
  readonly isRequired: boolean
}

/** Where `push.before` runs: beside the first pinned program, and a command with `stop-first` comes first. Undefined: anywhere. Pure. */
export function placeOfBefore({
  commands,
  classes,
  push,
}: Pick<Config, 'commands' | 'classes' | 'push'>): BeforePlace | undefined {
  const isSingle = ({ lifecycle }: CommandConfig): number => Number(lifecycle === 'stop-first')
  const inOrder = [...(commands?.values() ?? [])].sort((a, b) => isSingle(b) - isSingle(a))
  const pinned = [
    ...inOrder.map(({ name, pin }) => ({ owner: `the command ${name}`, nodes: pin })),
    ...Array.from(classes, ([name, { pin }]) => ({ owner: `the class ${name}`, nodes: pin })),
  ].find(({ nodes }) => nodes)
  const isRequired = push.linkedFolders.some((folder) => kindOf(folder) === 'data')
  return pinned && { owner: pinned.owner, nodes: pinned.nodes!, isRequired }
}

/** Where a run without a `pin` finds the data of the linked folders. Undefined: anywhere. Pure. */
export function nodesOfData(config: Pick<Config, 'commands' | 'classes' | 'push'>) {
  const place = placeOfBefore(config)
  return place?.isRequired ? place.nodes : undefined
}

/** Gives each command without a `lifecycle` its default, and reports the folders that its copies would not share. */
export function withLinkedFolders(
  document: ConfigDocument,
  commands: ReadonlyMap<string, CommandConfig>,
  folders: readonly LinkedFolder[],
  map: ClusterMap,
): Map<string, CommandConfig> {
  for (const [i, path] of folders.map(linkedPathOf).entries()) {
    const words = `${path} belongs to the build of Next.js, and a linked folder never travels; link only .next/cache, because Next.js keeps revalidated pages in memory`
    if (NEXT_BUILD.test(path)) document.addUnlessStored(['push', 'linkedFolders', i], words)
  }
  return new Map(
    Array.from(commands, ([name, command]) => {
      const { lifecycle, divided } = judgeLinkedFolders(folders, command, map)
      const cure = `give the command one node with \`pin\`${command.isBackground ? '' : ' in a named backend'}`
      for (const i of divided)
        refuse(document, folders, i, `the copies of the command ${name}`, cure)
      return [name, { ...command, lifecycle: command.lifecycle ?? lifecycle }]
    }),
  )
}

/**
 * The same report for a project without commands. `pins`: of each task and class. Nothing says which of them writes to a
 * folder, so it is enough that one of them stays on one machine.
 */
export function checkFoldersOfModules(
  document: ConfigDocument,
  pins: readonly (string | readonly string[] | undefined)[],
  folders: readonly LinkedFolder[],
  map: ClusterMap,
): void {
  const divided = pins.map((pin) => {
    const places = { copies: 1, pin: pin === undefined ? undefined : [pin].flat() }
    return judgeLinkedFolders(folders, places, map).divided
  })
  if (divided.some((each) => each.length === 0)) return
  const cure = 'give the class that writes there one node with `pin`'
  for (const i of divided[0] ?? []) refuse(document, folders, i, 'tasks and workers', cure)
}

function refuse(
  document: ConfigDocument,
  folders: readonly LinkedFolder[],
  index: number,
  who: string,
  cure: string,
): void {
  const path = linkedPathOf(folders[index]!)
  const words = `each machine has its own ${path}, so ${who} would find different files there; ${cure}, or write \`{ path: ${path}, kind: shared }\` if all machines mount the same folder there, or \`kind: cache\` if their files may differ`
  document.addUnlessStored(['push', 'linkedFolders', index], words)
}

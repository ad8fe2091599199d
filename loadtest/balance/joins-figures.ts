/** The figures of a run in which nodes join and leave, from the moves in the nodes' logs and the clients' requests. */
import { figuresOf } from './figures.ts'

/** A request that takes longer has failed. */
export const DEADLINE_MS = 10_000

/** Times are those of the wall clock. */
export interface Recording {
  /** By worker: its mean use of a core, and its node at the start. */
  readonly workers: ReadonlyMap<string, { readonly cores: number; readonly node: string }>
  /** In the order of time. */
  readonly moves: readonly Move[]
  /** `ms`: Infinity if it failed. */
  readonly requests: readonly { readonly atMs: number; readonly ms: number }[]
}

export interface Move {
  readonly atMs: number
  readonly worker: string
  readonly from: string
  readonly to: string
}

export interface Span {
  readonly name: string
  readonly nodes: readonly string[]
  readonly beganMs: number
  /** When the new nodes were ready, or the map was without the one that leaves. */
  readonly readyMs: number
  readonly endedMs: number
}

export interface PhaseFigures {
  readonly name: string
  readonly nodes: readonly string[]
  /** Seconds since the start of the run. */
  readonly beganS: number
  readonly readyS: number
  /** Seconds from `readyS` until the load was even for the rest of the phase. Null: it was not at the end. */
  readonly evenAfterS: number | null
  /** The work of the fullest node to the mean: before any move, the most after one, and at the end. */
  readonly fullestToMean: { readonly before: number; readonly most: number; readonly end: number }
  /** Those of a drain too. */
  readonly moves: number
  /** Moves to a node that the worker left in this phase. */
  readonly movesBack: number
  readonly requests: number
  readonly failed: number
  readonly p50Ms: number
  readonly p99Ms: number
}

export interface Second {
  readonly second: number
  /** Of the requests that were sent in it. */
  readonly p99Ms: number
  /** By node: the cores that its workers need at the end of the second. */
  readonly work: Readonly<Record<string, number>>
}

/** `evenCores`: load is even while no node differs from the mean by more. */
export function phaseFigures(
  recording: Recording,
  span: Span,
  { startMs, evenCores }: { startMs: number; evenCores: number },
): PhaseFigures {
  const { name, nodes, beganMs, readyMs, endedMs } = span
  const isWithin = ({ atMs }: { atMs: number }): boolean => atMs >= beganMs && atMs < endedMs
  const moves = recording.moves.filter(isWithin)
  const total = [...recording.workers.values()].reduce((sum, { cores }) => sum + cores, 0)
  const mean = total / nodes.length
  const states = [beganMs, ...moves.map(({ atMs }) => atMs)].map((atMs) => {
    const work = workAt(recording, atMs)
    const own = nodes.map((node) => work[node] ?? 0)
    const isEven = own.every((cores) => Math.abs(cores - mean) <= evenCores)
    return { atMs, isEven, fullest: rounded(Math.max(...own) / mean) }
  })
  const even = states[states.findLastIndex(({ isEven }) => !isEven) + 1]
  const isBack = ({ worker, to }: Move, i: number): boolean =>
    moves.slice(0, i).some((earlier) => earlier.worker === worker && earlier.from === to)
  const latenciesMs = recording.requests.filter(isWithin).map(({ ms }) => ms)
  return {
    name,
    nodes,
    beganS: rounded((beganMs - startMs) / 1_000),
    readyS: rounded((readyMs - startMs) / 1_000),
    evenAfterS: even ? rounded(Math.max(0, even.atMs - readyMs) / 1_000) : null,
    fullestToMean: {
      before: states[0]!.fullest,
      most: Math.max(...states.map(({ fullest }) => fullest)),
      end: states.at(-1)!.fullest,
    },
    moves: moves.length,
    movesBack: moves.filter(isBack).length,
    ...figuresOf(latenciesMs, DEADLINE_MS),
  }
}

export function seriesOf(recording: Recording, startMs: number, endMs: number): Second[] {
  const sent = Map.groupBy(recording.requests, ({ atMs }) => Math.floor((atMs - startMs) / 1_000))
  return Array.from({ length: Math.floor((endMs - startMs) / 1_000) }, (_, second) => {
    const latenciesMs = sent.get(second)?.map(({ ms }) => ms) ?? [0]
    const work = workAt(recording, startMs + 1_000 * (second + 1))
    return { second, p99Ms: figuresOf(latenciesMs, DEADLINE_MS).p99Ms, work }
  })
}

function workAt({ workers, moves }: Recording, atMs: number): Record<string, number> {
  const movedTo = new Map(moves.filter((move) => move.atMs <= atMs).map((m) => [m.worker, m.to]))
  const work: Record<string, number> = {}
  for (const [worker, { cores, node: first }] of workers) {
    const node = movedTo.get(worker) ?? first
    work[node] = (work[node] ?? 0) + cores
  }
  return Object.fromEntries(Object.entries(work).map(([node, cores]) => [node, rounded(cores, 3)]))
}

function rounded(value: number, digits = 2): number {
  return Number(value.toFixed(digits))
}

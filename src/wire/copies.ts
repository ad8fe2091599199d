/**
 * What nodes and fronts tell each other about the copies of commands. Each process of a front keeps one question open
 * at each node. The node answers when its list changes, and signals no copy that a front may still use.
 */
import { readFileSync, readlinkSync } from 'node:fs'
import type { AnswerTimes, Traffic } from './traffic.ts'
import type { TurnTotals } from './trial.ts'

/** A response that has run for this long is worth a wait during which its copy goes on serving. */
export const LONG_RESPONSE_MS = 1_000

export interface ListedCopy {
  /** Random, and known only to members. The relay finds the copy by it. */
  readonly id: string
  readonly command: string
  /** The same for a copy that is started again. */
  readonly seat: string
  /** A loopback address of the node's machine. */
  readonly host: string
  readonly port: number
  /** That of its own code. During a deploy, the routes of a front may name another. */
  readonly protocol: 'http' | 'h2c'
  /** Its share of new clients, beside the other copies. 0: only if no other copy can serve. */
  readonly weight: number
  /** It has the code on trial. */
  readonly isNew: boolean
  /** It gets no more requests, and its WebSockets and event streams are ended. */
  readonly isClosing: boolean
  /** It does not answer, so even its sticky clients go to another copy. */
  readonly isSilent?: true
}

export interface CopyList {
  /** Rises with each change, also from one life of the node to the next. */
  readonly version: number
  /** See `ownNetwork`. */
  readonly network: string
  /** 0: the cluster has no key, so all members are on one machine. */
  readonly relayPort: number
  readonly copies: readonly ListedCopy[]
  /** Commands of which a copy will soon be ready, and commands whose last start has failed. */
  readonly coming: readonly string[]
  readonly failed: readonly string[]
}

export interface CopyWork {
  /** Requests and connections since the last report, and those in flight that are not endless. Absent: the front is of 0.9.0. */
  readonly begun?: number
  readonly open?: number
  /** Responses and TCP connections, and the WebSockets that have just been asked to close. */
  readonly running: number
  /** Those that have run for `LONG_RESPONSE_MS`, without WebSockets and the event streams of a GET. */
  readonly long: number
  /** Since the last report. */
  readonly turns: TurnTotals
  /** A response has begun since the last report. Absent: the front is of 0.9.0. */
  readonly hasAnswered?: boolean
  /** The age of the oldest exchange that has moved bytes since the last report, or waits for its client to read. 0: none. */
  readonly movingMs?: number
  /** Absent: there were none since the last report, or the front is of 0.9.0. */
  readonly answers?: AnswerTimes | undefined
}

export interface CopiesQuestion {
  /** Identifies one process of a front. */
  readonly front: string
  /** The version that all its shards had when they counted `work`. 0: none. */
  readonly seen: number
  /** The version that it has got last. The node does not send that one again at once. */
  readonly known: number
  /** By the id of the copy. */
  readonly work: Readonly<Record<string, CopyWork>>
  /** The commands that have a healthy copy on another node that takes new clients. */
  readonly elsewhere: readonly string[]
  /** By command, without those that have no requests. Absent: the front is of 0.9.0. */
  readonly traffic?: Readonly<Record<string, Traffic>>
  /** The process ends, and has no requests any more. */
  readonly isOver?: boolean
}

/** A copy, for `aries ps` and the page. */
export interface CopyInfo {
  readonly command: string
  /** `waiting`: for the pause before its next start, or for its predecessor. `finishing`: for its last responses. `silent`: it is busy, or hangs. */
  readonly state: 'waiting' | 'starting' | 'ready' | 'silent' | 'finishing' | 'stopping'
  /** Of the first process, and of its group. 0: there is none. */
  readonly pid: number
  readonly port: number
  /** Generation of its code. Each deploy increments it. */
  readonly generation: number
  /** The pushed release that it runs. Absent: its code was not pushed, or its node runs 0.9.0. */
  readonly release?: string | undefined
  readonly restarts: number
  /** Of all its processes: cores in use, and resident memory. Absent: not measured yet, or not on Linux. */
  readonly cpu?: number
  readonly memoryBytes?: number
  /** The cores that it would use if it never waited for one. Absent while it is idle. */
  readonly wantedCpu?: number
  readonly ageMs: number
  /** Why a copy that has been starting for some seconds is not ready. Completes "it". */
  readonly delay?: string
  /** It listens on more than loopback, and Aries has not closed its port. */
  readonly isOpen?: true
  /** Requests wait for the fixed number of copies of its command, beside an idle core. */
  readonly isFull?: true
  /** How the last start has failed, or how a copy has crashed in the last minutes. Completes "the copy". */
  readonly lastEnd?: string
}

/** Why a copy with a `count` was given to a node. */
export interface ClaimReason {
  /** `create`: no node had it. `drain`: its node gave it away. `rebalance`, `usher`: its node lacked CPU, or memory. */
  readonly why: 'create' | 'drain' | 'spread' | 'rebalance' | 'usher'
  readonly from?: string
  readonly to: string
  /** What the copy would add to the cost of some nodes, by their ids. */
  readonly costs: Readonly<Record<string, number>>
}

/** A copy with a `count`, for `aries explain`. */
export interface ClaimInfo {
  readonly command: string
  readonly index: number
  /** For how long the node has had it. */
  readonly ageMs: number
  /** The node to which it is moving. */
  readonly next?: string | undefined
  /** The last decision. Its move may be under way, or have failed. */
  readonly reason?: ClaimReason | undefined
  /** The cores that it wants, times their speed, and its resident memory. Absent: not measured yet, or not on Linux. */
  readonly use?: { readonly cpu: number; readonly memoryBytes: number } | undefined
  /** Why it does not move for CPU: it must run only once, or has moved lately. */
  readonly stays?: 'single' | 'moved' | undefined
}

/** Why the first of these copies that is late is not ready yet. */
export function delayOf(copies: readonly CopyInfo[] = []): string | undefined {
  const late = copies.find(({ delay }) => delay !== undefined)
  return late && `a new copy of the command ${late.command}, which ${late.delay}`
}

const OUTPUT_HEADING = '\nits last output:\n'

/** Only those who may read `aries logs` may get the result. */
export function withOutput(failure: string, output: string): string {
  return output === '' ? failure : failure + OUTPUT_HEADING + output.replace(/^/gm, '  ')
}

/** For the status and `/readyz`, which need no key. */
export function withoutOutput(failure: string): string {
  const at = failure.indexOf(OUTPUT_HEADING)
  return at === -1 ? failure : `${failure.slice(0, at)}; \`aries logs\` has its output`
}

/** The same for processes that share their loopback addresses. Empty outside Linux. */
export function ownNetwork(): string {
  try {
    const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim()
    return `${boot} ${readlinkSync('/proc/self/ns/net')}`
  } catch {
    return ''
  }
}

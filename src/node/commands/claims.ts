/**
 * The rules by which nodes share the copies of commands with a `count`. A node writes claims only for itself, and gives
 * one up only when its copy has ended. It takes the claim of another node only when the lease of that node has run out. Pure.
 */
import type { ClaimInfo, ClaimReason } from '../../wire/copies.ts'

export type Use = NonNullable<ClaimInfo['use']>

/** The right of a node to run one copy. */
export interface Claim {
  readonly command: string
  /** Below the `count` of the command. */
  readonly index: number
  readonly node: string
  /** When the node got it, by the wall clock. */
  readonly sinceMs: number
  /** Set once a single copy has run under it: names the process of the node that has started that copy. */
  readonly life?: string | undefined
  /** A short hash of the line and the variables of that copy. */
  readonly program?: string
  /** The node wants another node to take the copy. */
  readonly isLeaving?: true | undefined
  /** The node to which the copy moves. */
  readonly next?: string | undefined
  readonly reason?: ClaimReason | undefined
  /** As its node, or the one before, has last measured it. */
  readonly use?: Use | undefined
  /** When it last began to move for CPU or memory, and when for memory, by the wall clock. */
  readonly movedMs?: number | undefined
  readonly usheredMs?: number | undefined
}

/** As the store has them. */
export interface Claims {
  /** That of the last start of a single copy. */
  readonly token: number
  readonly claims: readonly Claim[]
  /** By node: the CPU that all but its counted copies use. Only such a node gets a copy for CPU or memory. */
  readonly otherCpu?: Readonly<Record<string, number>> | undefined
}

export const NO_CLAIMS: Claims = { token: 0, claims: [] }

/** What the code of this node asks for. During a push, the wishes of nodes differ. */
export interface Wish {
  readonly command: string
  readonly count: number
  readonly pin: readonly string[] | undefined
  /** Two copies must never run at once. */
  readonly isSingle: boolean
  /** Its copies do not start on this node. */
  readonly isUnfit?: boolean | undefined
  /** The indexes of the copies on this node: all, also those that start or stop, and those that are ready. */
  readonly busy: readonly number[]
  readonly ready: readonly number[]
}

export interface Self {
  readonly node: string
  readonly life: string
  readonly wallMs: number
  /** It is drained, sick or stopping. */
  readonly isLeaving: boolean
  /** An earlier process with the id of this node may still hold a lease, perhaps on another machine. */
  readonly isYoung: boolean
  /** Whether the relay of that node has ended its single copies. */
  readonly isGone: (node: string) => boolean
}

export function allows({ pin }: Pick<Wish, 'pin'>, node: string): boolean {
  return pin?.includes(node) ?? true
}

/** Frees the claims of nodes that are gone, and brings those of this node up to date. */
export function settle(claims: readonly Claim[], wishes: readonly Wish[], self: Self): Claim[] {
  return claims.flatMap((stored) => {
    const { command, next } = stored
    // A move whose target has died must not keep the copy from the next one.
    const unmoved = { next: undefined, movedMs: undefined, usheredMs: undefined }
    const claim = next && self.isGone(next) ? { ...stored, ...unmoved } : stored
    const wish = wishes.find((each) => each.command === command)
    if (self.isGone(claim.node)) return handOver(claim, self)
    if (claim.next === self.node) return asTarget(claim, wish, self)
    return claim.node === self.node ? asHolder(claim, wish, self) : claim
  })
}

/** Whether other nodes should have the copies of the command. */
export function givesAway(wish: Wish | undefined, self: Self): boolean {
  return self.isLeaving || wish?.isUnfit === true
}

function handOver(claim: Claim, { wallMs }: Self): Claim[] {
  const { command, index, next, reason, use, movedMs, usheredMs } = claim
  const kept = { reason, use, movedMs, usheredMs }
  return next ? [{ command, index, node: next, sinceMs: wallMs, ...kept }] : []
}

function fits({ index }: Claim, wish: Wish | undefined, { node }: Self): wish is Wish {
  return wish !== undefined && index < wish.count && allows(wish, node)
}

/** With `start-first`, the target has started its copy beside that of the holder. */
function asTarget(claim: Claim, wish: Wish | undefined, self: Self): Claim[] {
  if (!fits(claim, wish, self) || givesAway(wish, self)) return [{ ...claim, next: undefined }]
  return !claim.life && wish.ready.includes(claim.index) ? handOver(claim, self) : [claim]
}

function asHolder(claim: Claim, wish: Wish | undefined, self: Self): Claim[] {
  const { index, life, next } = claim
  if (life && life !== self.life && self.isYoung) return [claim]
  const isFitting: boolean = fits(claim, wish, self)
  if (!wish?.busy.includes(index) && (next || !isFitting)) return handOver(claim, self)
  // A copy also becomes single when its `count` falls to 1.
  const hasSingle = wish?.isSingle && (life === self.life || wish.ready.includes(index))
  const isLeaving = givesAway(wish, self) || !isFitting || undefined
  return [{ ...claim, life: hasSingle ? self.life : undefined, isLeaving }]
}

/** The indexes that no node has. A single copy gets no company from a node with an outdated `count`. */
export function freeIndexes(claims: readonly Claim[], { command, count }: Wish): number[] {
  const own = claims.filter((claim) => claim.command === command)
  if (own.some(({ life }) => life)) return []
  const taken = new Set(own.map(({ index }) => index))
  return Array.from({ length: count }, (_, index) => index).filter((index) => !taken.has(index))
}

/** Begins the move of a copy. Its holder and its target do the rest. */
export function move(
  claims: readonly Claim[],
  claim: Claim,
  reason: ClaimReason,
  times?: Pick<Claim, 'movedMs' | 'usheredMs'>,
): Claim[] {
  const moving = { ...claim, ...times, next: reason.to, reason: { ...reason, from: claim.node } }
  return claims.map((each) => (each === claim ? moving : each))
}

/** The same while no copy comes, moves or goes. */
export function placesOf(claims: readonly Claim[]): string {
  return JSON.stringify(
    claims.map(({ command, index, node, next }) => [command, index, node, next]),
  )
}

/** Moves for CPU keep the copies so far apart that the loss of a machine takes at most about half of them. */
export function copiesMaxOnMachine({ count }: Pick<Wish, 'count'>): number {
  return Math.ceil(count / 2)
}

/** The indexes of the copies that the node is to run. With `stopsFirst`, a copy that moves ends before the target starts it. */
export function indexesOn(
  claims: readonly Claim[],
  node: string,
  command: string,
  stopsFirst: boolean,
): number[] {
  const isHere = ({ node: holder, next, life }: Claim): boolean =>
    stopsFirst || life ? holder === node && !next : holder === node || next === node
  return claims
    .filter((claim) => claim.command === command && isHere(claim))
    .map(({ index }) => index)
}

export interface SingleStart {
  readonly command: string
  /** Its name before or after a rename. */
  readonly otherName: string | undefined
  /** Those of all commands in its configuration. */
  readonly knownNames: readonly string[]
  /** See `Claim`. */
  readonly program: string
}

/**
 * The claims with the start of a single copy, or why it has to wait. The token follows the wall clock, so that it also
 * rises after the restore of a backup.
 */
export function withStart(
  table: Claims,
  { command, otherName, knownNames, program }: SingleStart,
  { node, life, wallMs }: Self,
): Claims | string {
  const { token, claims } = table
  const own = claims.find((each) => each.command === command && each.index === 0)
  if (own?.node !== node || own.next) return 'waits for its claim'
  if (own.life && own.life !== life) return 'waits until the last lease of this node has run out'
  // A node that has missed a push does not know the new name.
  const isRenamed = (each: Claim): boolean =>
    each.command === otherName || (each.program === program && !knownNames.includes(each.command))
  const rival = claims.find(
    (each) => each !== own && (each.command === command || (each.life && isRenamed(each))),
  )
  if (rival) return `waits until ${rival.node} has ended its copy`
  return {
    ...table,
    token: Math.max(token + 1, wallMs),
    claims: claims.map((each) => (each === own ? { ...own, life, program } : each)),
  }
}

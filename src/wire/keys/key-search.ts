/** How a member without a cluster key gets one from the others, or decides that it must create the first one. */
import { setTimeout as wait } from 'node:timers/promises'
import { type Address, isLoopback, parseAddress } from '../../base/address.ts'
import { type AriesError, toAriesError } from '../../base/errors.ts'
import { type Random, sample } from '../../base/world.ts'
import type { ClusterMap, FrontEntry } from '../../config/schema.ts'
import { adminHostOf } from '../../config/text/places.ts'
import { NO_ANSWER } from './key-exchange.ts'

export interface KeyHolder extends Address {
  readonly id: string
}

/**
 * `absent`: nothing listens there. `refused`: one side refuses the other. `busy`: a member runs
 * there but did not complete the exchange.
 */
type Failure = 'absent' | 'silent' | 'refused' | 'busy'

/** Without `failure`, the exchange succeeded. */
export interface Answer {
  readonly from: KeyHolder
  readonly failure?: Failure
  readonly error?: AriesError
}

const FAILURES: Readonly<Record<string, Failure>> = {
  ECONNREFUSED: 'absent',
  // The name of a container may not be known yet.
  ENOTFOUND: 'silent',
  EAI_AGAIN: 'silent',
  EHOSTUNREACH: 'silent',
  ENETUNREACH: 'silent',
  [NO_ANSWER]: 'silent',
}

/** Members asked concurrently. In a large cluster, the first few answers usually contain the keys. */
const CONCURRENT_MAX = 8
const ROUND_MS = 200
/**
 * Members that start together have opened their ports after this time, so one of them finds the
 * other. Only then may a member create the key.
 */
const MIN_AGE_MS = 2 * ROUND_MS
/** After this time, a member that does not answer counts as down. */
const DOWN_AFTER_MS = 3_000
/** How long another member may take to create the key or to give its own. */
const HOLDER_TIMEOUT_MS = 10_000

/** The members of the map that may have keys, in order: the first one that runs creates the key. */
export function holdersFor(
  self: Pick<FrontEntry, 'id' | 'host'>,
  { nodes, fronts, join }: ClusterMap,
  seeds: boolean,
): KeyHolder[] {
  // An admin port on loopback can only be reached from its own machine.
  const isReachable = (front: FrontEntry): boolean =>
    front.id === self.id || !isLoopback(adminHostOf(front)) || isLoopback(self.host)
  return [
    ...nodes.map(({ id, host, data }) => ({ id, host, port: data })),
    ...fronts
      .filter(isReachable)
      .map((front) => ({ id: front.id, host: adminHostOf(front), port: front.admin })),
    ...((seeds && join?.seeds) || []).map((seed) => ({ id: seed, ...parseAddress(seed)! })),
  ]
}

/** Exchanges keys with members in random order until `isOver`. */
export async function exchangeWithHolders(
  holders: readonly KeyHolder[],
  ask: (holder: KeyHolder) => Promise<void>,
  random: Random,
  isOver: (answer?: Answer) => boolean = () => false,
): Promise<Answer[]> {
  const remaining = sample(random, holders, holders.length)
  const answers: Answer[] = []
  let isDone = isOver()
  const enough = Promise.withResolvers<void>()
  const next = async (): Promise<void> => {
    for (let to = remaining.pop(); to !== undefined && !isDone; to = remaining.pop()) {
      const answer = await answerOf(to, ask)
      answers.push(answer)
      isDone ||= isOver(answer)
      if (isDone) enough.resolve()
    }
  }
  await Promise.race([enough.promise, Promise.all(Array.from({ length: CONCURRENT_MAX }, next))])
  return [...answers]
}

async function answerOf(
  from: KeyHolder,
  ask: (holder: KeyHolder) => Promise<void>,
): Promise<Answer> {
  try {
    await ask(from)
    return { from }
  } catch (thrown) {
    const error = toAriesError(thrown)
    if (error.code !== 'ARIES_E_NODE_UNREACHABLE') return { from, error, failure: 'refused' }
    const { code = '' } = Object(error.cause) as NodeJS.ErrnoException
    return { from, error, failure: FAILURES[code] ?? 'busy' }
  }
}

interface SearchInit {
  readonly id: string
  readonly holders: readonly KeyHolder[]
  readonly random: Random
  readonly hasKeys: () => boolean
  readonly ask: (holder: KeyHolder) => Promise<void>
  readonly listen: () => Promise<void>
  /** How long this member waits for others before it creates the key. */
  readonly patienceMs: number
}

/**
 * Resolves with undefined when the member has keys. If it must create the key, resolves with the
 * members that wait for it. Only the first running holder has to ask all others. Rejects if the
 * others refuse this member or do not give their keys.
 */
export async function searchKeys(init: SearchInit): Promise<KeyHolder[] | undefined> {
  const { id, holders, random, hasKeys, ask, listen, patienceMs } = init
  const askAll = (holders: readonly KeyHolder[]) =>
    exchangeWithHolders(holders, ask, random, hasKeys)
  const findFirst = (holders: readonly KeyHolder[]) =>
    exchangeWithHolders(
      holders,
      ask,
      random,
      (answer) => hasKeys() || (answer !== undefined && isWaiting(answer)),
    )
  const self = holders.filter((each) => each.id === id)
  const index = self.length === 0 ? holders.length : holders.indexOf(self[0]!)
  const [before, after] = [holders.slice(0, index), holders.slice(index + 1)]
  // Includes its own address: a front that replaces another process gets the keys from that one.
  await askAll([...sample(random, [...before, ...after], CONCURRENT_MAX), ...self])
  if (hasKeys()) return undefined
  await listen()
  const beganMs = performance.now()
  const answeredMs = new Map<string, number>()
  // A member that gets a key closes its port, and opens it again to serve. It is not absent meanwhile.
  const isReopening = ({ failure, from }: Answer, askedMs: number): boolean =>
    failure === 'absent' && askedMs - answeredMs.get(from.id)! < DOWN_AFTER_MS
  for (;;) {
    const askedMs = performance.now()
    const ageMs = askedMs - beganMs
    const first = await findFirst(before)
    const hasEarlier = first.some(isWaiting)
    const all = hasEarlier ? first : [...first, ...(await askAll(after))]
    for (const answer of all)
      if (isWaiting(answer)) answeredMs.set(answer.from.id, performance.now())
    const answers = all.map((each) =>
      isReopening(each, askedMs) ? { ...each, failure: 'busy' as const } : each,
    )
    if (hasKeys()) return undefined
    const mayCreate = hasEarlier ? ageMs > HOLDER_TIMEOUT_MS : mayCreateKey(answers, ageMs)
    if (mayCreate && ageMs >= patienceMs) return answers.filter(isWaiting).map(({ from }) => from)
    await wait(ROUND_MS)
  }
}

function isWaiting({ failure }: Answer): boolean {
  return failure === undefined
}

/** Whether the answers of all others prove that no member has keys. Throws if one has keys but does not give them. */
export function mayCreateKey(answers: readonly Answer[], ageMs: number): boolean {
  const holders = (failure: Failure): Answer[] => answers.filter((each) => each.failure === failure)
  const refused = holders('refused')
  const isRefusedByMost = refused.length * 2 > answers.length
  const isAlone = !answers.some(isWaiting)
  if (isRefusedByMost || (refused.length > 0 && isAlone && ageMs > DOWN_AFTER_MS))
    throw refused[0]!.error!
  if (refused.length > 0 && isAlone) return false
  const [busy] = holders('busy')
  if (busy !== undefined && ageMs > HOLDER_TIMEOUT_MS) throw busy.error!
  if (busy !== undefined || (holders('silent').length > 0 && ageMs < DOWN_AFTER_MS)) return false
  return answers.length === 0 || ageMs >= MIN_AGE_MS
}

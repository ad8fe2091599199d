/** Tries a changed configuration on one front that has traffic. */
import { setTimeout as sleep } from 'node:timers/promises'
import { milliseconds } from '../../admin/text.ts'
import { refuse } from '../shared/manifest.ts'
import type { Steps } from '../shared/steps.ts'
import type { Cluster, Reached } from './cluster.ts'
import { between, complaintOf, requestsOf } from './verdict.ts'

/** How long the fronts are watched before the trial. Their shards report once a second. */
const BEFORE_MS = 3_000
const ROUND_MS = 500

type Reading = ReturnType<Steps['traffic']>

const NO_READING: Reading = { routes: {}, targets: {}, recent: [], latest: {}, isStaged: false }

interface FrontTrial {
  readonly cluster: Cluster
  readonly fronts: readonly Reached[]
  readonly release: string
  readonly durationMs: number
  readonly remark: (text: string) => void
  readonly signal: AbortSignal
  /** Whether the trial has to go on after its time. */
  readonly isHeld: () => boolean
}

/** Throws if the front does clearly worse with the configuration. */
export async function tryOnFront(trial: FrontTrial): Promise<void> {
  const { cluster, fronts, release, durationMs, remark, signal, isHeld } = trial
  const push = { token: cluster.token, release }
  /** They accept no clients any more, so their trial would show nothing. */
  const stopped = new Set<Reached>()
  const last = new Map<Reached, Reading>()
  const unlessStopped = (each: Reached) => async (error: unknown) => {
    if (!(await cluster.isStopping(each))) throw error
    stopped.add(each)
  }
  const readOne = async (each: Reached): Promise<Reading> => {
    const reading =
      !stopped.has(each) && (await each.client.call('traffic', push).catch(unlessStopped(each)))
    if (reading) last.set(each, reading)
    if (reading && reading.stopPhase === 'finishing') stopped.add(each)
    return last.get(each) ?? NO_READING
  }
  const read = () => cluster.each(fronts, readOne)
  const tryOnOthers = () =>
    tryOnFront({ ...trial, fronts: fronts.filter((each) => !stopped.has(each)) })
  const first = await read()
  if (stopped.size > 0) return tryOnOthers()
  await sleep(BEFORE_MS, undefined, { signal })
  const start = await read()
  if (stopped.size > 0) return tryOnOthers()
  const before = start.map((counts, i) => between(first[i]!, counts))
  // Rare requests may have missed those seconds.
  const loads = before.map((each, i) => requestsOf(each) + Math.min(0.5, start[i]!.recent.length))
  const chosen = loads.indexOf(Math.max(...loads))
  if (!(loads[chosen]! > 0)) {
    remark('no front has traffic, so the configuration gets no trial')
    return
  }
  const front = fronts[chosen]!
  const { latest, targets } = start[chosen]!
  const past = { routes: latest, targets }
  await cluster.each([front], ({ client }) =>
    client.call('stage', push, 90_000).catch(unlessStopped(front)),
  )
  const staged = await read()
  remark(
    `${front.id} tries the configuration for ${milliseconds(durationMs)}, before the other fronts get it`,
  )
  for (const endMs = performance.now() + durationMs; performance.now() < endMs || isHeld();) {
    await sleep(ROUND_MS, undefined, { signal })
    const now = await read()
    if (stopped.has(front)) return tryOnOthers()
    if (!now[chosen]!.isStaged)
      refuse(`${front.id} has restarted during its trial of the new configuration; push again`)
    const during = now.map((counts, i) => between(staged[i]!, counts))
    const why = complaintOf({
      past,
      before: before[chosen]!,
      // The front may have given up on a new upstream before it reported the configuration as staged.
      during: { ...during[chosen]!, targets: between(past, now[chosen]!).targets },
      peers: during.toSpliced(chosen, 1),
    })
    if (why !== undefined) refuse(`${front.id} does worse with the new configuration: ${why}`)
  }
}

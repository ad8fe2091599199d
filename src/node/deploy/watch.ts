/** The side of a command: it begins a run on the nodes, and watches it. The run does not depend on the command. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { AdminCalls } from '../../admin/operations.ts'
import { harmless } from '../../admin/text.ts'
import { delayText, waitText } from '../../admin/waits.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { DEPLOYING } from '../../wire/rpc.ts'
import { isUndoing, type Plan, stageText, type TrialInfo } from '../../wire/trial.ts'
import { isTrial } from './plan.ts'
import { progressText } from './texts.ts'

const POLL_MS = { trial: 300, plain: 50 }
const RETRY_MS = 500
const NOTES_MS = 500
/** A line of progress is repeated after this time, with its present figures. */
const PROGRESS_MS = 10_000
/** How long the command tries while no node tells it of the run. */
const SILENCE_MS_MAX = 30_000
export const GOES_ON =
  'the deploy goes on in the cluster: `aries status` shows it, and `aries deploy --cancel` undoes it'

export interface Watch {
  /** Cancels the run. */
  readonly signal?: AbortSignal
  readonly say: (text: string) => void
  /** Called again and again while `TrialInfo.awaitsFronts` holds. */
  readonly onAwaitsFronts?: () => void
  /** Called again and again while the nodes undo the code. */
  readonly onUndoing?: () => void
}

/** The first node of the plan leads. Waits for the end of another run first. */
export async function beginRun(
  client: AdminCalls,
  plan: Omit<Plan, 'generation'>,
  { signal, say }: Watch,
): Promise<TrialInfo> {
  for (let hasWaited = false; ; hasWaited = true) {
    const processes = (await client.call('status')).flatMap((status) => status.processes)
    const generation = Math.max(1, ...processes.map((each) => each.generation)) + 1
    if (signal?.aborted)
      throw new AriesError(
        'ARIES_E_TRIAL_RUNS',
        'the command was cancelled before its deploy began',
      )
    try {
      return await client.call('starttrial', { ...plan, id: plan.nodes[0]!, generation })
    } catch (error) {
      if (toAriesError(error).code !== 'ARIES_E_TRIAL_RUNS') throw error
    }
    if (!hasWaited)
      say('waiting for the end of another trial or deploy; `aries deploy --cancel` undoes it')
    await sleep(RETRY_MS)
  }
}

/** Resolves when the run is over. */
export async function watchRun(
  client: AdminCalls,
  begun: TrialInfo,
  { signal, say, onAwaitsFronts, onUndoing }: Watch,
): Promise<TrialInfo> {
  const showProgress = isTrial(begun) ? trialProgress(say) : nodeProgress(client, say)
  for (let heardMs = performance.now(); ;) {
    await sleep(POLL_MS[isTrial(begun) ? 'trial' : 'plain'])
    const all = await client.call('trials').catch(() => [])
    const info = all.find(({ id }) => id === begun.id)
    if (info?.isOver) return info
    if (signal?.aborted) await client.call('canceltrial').catch(() => undefined)
    if (info) {
      heardMs = performance.now()
      if (info.awaitsFronts) onAwaitsFronts?.()
      if (isUndoing(info.stage)) onUndoing?.()
      await showProgress(info)
    } else if (performance.now() - heardMs > SILENCE_MS_MAX) {
      throw new AriesError(
        'ARIES_E_ADMIN_UNREACHABLE',
        `no node reports the deploy any more; if a node is still alive, ${GOES_ON}`,
      )
    }
  }
}

function trialProgress(say: Watch['say']): (info: TrialInfo) => Promise<void> {
  let last = { state: '', atMs: 0 }
  return async (info) => {
    const state = `${stageText(info)} ${info.waitsFor}`
    if (state === last.state && performance.now() - last.atMs < PROGRESS_MS) return
    say(harmless(progressText(info)))
    last = { state, atMs: performance.now() }
  }
}

/** Says what each node does or waits for, whenever that changes. */
function nodeProgress(client: AdminCalls, say: Watch['say']): (info: TrialInfo) => Promise<void> {
  const lastLines = new Map<string, string>()
  let askedMs = performance.now()
  return async ({ nodes }) => {
    if (performance.now() - askedMs < NOTES_MS) return
    for (const status of await client.call('status').catch(() => [])) {
      const { id, notes } = status
      const note = notes.find((each) => each.startsWith(DEPLOYING))
      const line = note && (waitText(status) ?? delayText(status) ?? `${id}: ${note}`)
      if (!line || !nodes.includes(id) || line === lastLines.get(id)) continue
      lastLines.set(id, line)
      say(line)
    }
    askedMs = performance.now()
  }
}

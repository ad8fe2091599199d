/** The end of a push or rollback: waits until each member serves the accepted release. */
import { setTimeout as sleep } from 'node:timers/promises'
import { toAriesError } from '../../base/errors.ts'
import type { Reached } from './cluster.ts'
import type { Staging } from './staging.ts'
import { unsavedText } from './texts.ts'

const SETTLE_MS_MAX = 180_000
const POLL_MS = 100

interface Outcome {
  /** Whether the release of this command is the accepted one. */
  readonly isAccepted: boolean
  readonly remark: (text: string) => void
}

/** Tells the members the outcome. Fronts come first, because they must stop sending to what the nodes drop. */
export async function settle(staging: Staging, outcome: Outcome): Promise<string[]> {
  const { cluster } = staging
  const { members } = cluster
  const waiting = members.filter(({ state }) => state.isWaiting)
  const isFirst = (member: Reached): boolean => member.role === 'front' && !waiting.includes(member)
  const failures: string[] = []
  const told = cluster.tellLeftBehind()
  for (const group of [members.filter(isFirst), members.filter((member) => !isFirst(member))]) {
    await Promise.all(
      group.map(async (member) => {
        const why = await settleMember(staging, member, outcome)
        if (why !== undefined)
          failures.push(`${member.id} does not serve the accepted release: ${why}`)
      }),
    )
  }
  await told
  return failures
}

async function settleMember(
  { cluster, findings }: Staging,
  member: Reached,
  { isAccepted, remark }: Outcome,
): Promise<string | undefined> {
  const { client, state: first } = member
  const { ledger } = cluster
  // A member that starts closes its admin port for a while.
  const starts = isAccepted && first.isWaiting
  let lastDelay: string | undefined
  let why = 'the member did not switch to the release in time; see `aries status`'
  for (const endMs = performance.now() + SETTLE_MS_MAX; performance.now() < endMs;) {
    try {
      await client.call('adopt', { ledger })
      if (isAccepted && findings.get(member)!.leaves) return undefined
      const state = await client.call('state', {})
      const { isSettled, isReady, trouble, unsaved, copyFailure, copyDelay } = state
      // The next command has begun, and decides what the member serves.
      if (state.ledger.version > ledger.version) return undefined
      if (isSettled && unsaved) remark(unsavedText(member.id, unsaved))
      if (copyDelay && copyDelay !== lastDelay) remark(`${member.id} waits for ${copyDelay}`)
      lastDelay = copyDelay
      if (trouble !== undefined) return trouble
      // A member that had no release starts its copies only now, so no deploy has judged them.
      if (isSettled && (isReady || !starts)) return isAccepted ? copyFailure : undefined
    } catch (error) {
      why = toAriesError(error).message
      if (!starts && (await cluster.isStopping(member))) return undefined
      if (!starts) return isAccepted && !findings.get(member)!.leaves ? why : undefined
    }
    await sleep(POLL_MS)
  }
  return why
}

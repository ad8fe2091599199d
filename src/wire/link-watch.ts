/**
 * Finds a link whose path has stopped carrying its packets, for example after the MTU fell. TCP
 * would repeat them for a quarter of an hour, and all requests to the process would wait.
 *
 * A process that is busy or blocked is silent, too. The difference is that it answers no new
 * connection either. So a link is only given up when the same thread answers on another one.
 */
import { setTimeout } from 'node:timers/promises'
import type { SendState } from '../net/send-progress.ts'
import type { MuxLink } from './link.ts'

const PROBE_INTERVAL_MS = 3_000
/**
 * How long a link may make no progress while its process answers. After a short outage of the
 * network, TCP waits about as long again as that has lasted.
 */
const STALL_MS = 5_000
/** A probe with an answer by then needs no witness. */
const LATE_MS = 2_000
/** Bytes that are written while the system is asked look like progress. So many repetitions prove that there is none. */
const RETRANSMISSIONS_MAX = 5

/** Opens another link to the same thread, or resolves with undefined if that does not answer. */
type OpenWitness = () => Promise<MuxLink | undefined>

/** Probes the link while it has streams, and resets it if it is stuck. */
export async function watchLink(link: MuxLink, openWitness: OpenWitness): Promise<void> {
  while (!link.isClosed) {
    await sleep(PROBE_INTERVAL_MS)
    if (link.size === 0 || !link.isOpen) continue
    let isAnswered = false
    void link.probe().then(() => {
      isAnswered = true
    })
    /** The probe is among so many bytes. */
    let probeBytes: number | undefined
    for (await sleep(LATE_MS); !isAnswered; await sleep(LATE_MS)) {
      const witness = await openWitness()
      if (witness === undefined) continue
      const before = await progressOf(link)
      probeBytes ??= before.writtenBytes
      await sleep(STALL_MS)
      const isRunning = await answersTwice(witness)
      witness.destroy()
      const after = await progressOf(link)
      // On a slow line, the probe or its answer waits behind other data. What travels in the other
      // direction meanwhile proves nothing.
      const kind = before.receivedBytes < probeBytes ? 'receivedBytes' : 'readBytes'
      const isStuck = after[kind] === before[kind] || after.retransmissions >= RETRANSMISSIONS_MAX
      if (isStuck && isRunning && !isAnswered) link.reset()
    }
  }
}

async function progressOf(link: MuxLink): Promise<SendState & { readonly readBytes: number }> {
  return { ...(await link.sendState()), readBytes: link.bytes }
}

/** Between the two answers, the thread has read and written all its connections. */
function answersTwice(witness: MuxLink): Promise<boolean> {
  const answered = witness.probe().then(() => witness.probe())
  return Promise.race([answered.then(() => witness.isOpen), sleep(STALL_MS).then(() => false)])
}

function sleep(ms: number): Promise<void> {
  return setTimeout(ms, undefined, { ref: false })
}

/** Judges the link to one data server by its answers to pings. It has no clock and no I/O. */

export const PING_GAP_MS = 50
/** A later answer counts as a miss. */
const ANSWER_MS_MAX = 100
/** After this silence, the link is suspect. */
const PAUSE_MS = 200
/** After this silence, TCP's second retransmission is lost, too, and its third comes after more than a second. */
const DOWN_MS = 600
/** Random losses never cause such a silence. */
const SILENT_MS = 2_000
const RECENT_MS = 1_000
const BAD_WINDOW_MS = 5_000
const BAD_MISSES = 12
const GOOD_WINDOW_MS = 10_000
const GOOD_MISSES_MAX = 1
/** Pings are blocked if none is answered for this time, although the server reports to the monitor. */
const BLOCKED_MS = 3_000
const REPORT_AGE_MS_MAX = 1_500
const SEQUENCE_NUMBERS = 2 ** 16

export interface Verdict {
  /** Nearly all pings of the last ten seconds were answered in time. */
  readonly isGood: boolean
  /** The link is silent, or misses pings at half the rate of a bad link. */
  readonly isSuspect: boolean
  /** Many pings of the last seconds were lost or late. */
  readonly isBad: boolean
  /** No large ping has been answered for seconds. */
  readonly isSilent: boolean
  /** The server is reached, but not by pings. */
  readonly isBlocked: boolean
}

export const UNMEASURED: Verdict = {
  isGood: false,
  isSuspect: false,
  isBad: false,
  isSilent: false,
  isBlocked: false,
}

export class Link {
  readonly #startMs: number
  /** The times of the latest misses. No verdict needs more of them than a bad link has. */
  #missesMs: number[] = []
  #sequence: number | undefined
  #answerMs: number
  #smallAnswerMs: number

  constructor(nowMs: number) {
    this.#startMs = this.#answerMs = this.#smallAnswerMs = nowMs
  }

  onAnswer(sequence: number, roundTripMs: number, nowMs: number): void {
    const skipped = (sequence - (this.#sequence ?? sequence - 1) - 1) & (SEQUENCE_NUMBERS - 1)
    const wasDown = nowMs - this.#answerMs >= DOWN_MS
    const isOvertaken = skipped >= SEQUENCE_NUMBERS / 2
    if (isOvertaken && !wasDown) return
    // `ping` sends nothing while the hardware address is unknown, so the numbers do not show all of a silence.
    const misses = wasDown ? BAD_MISSES : skipped + Number(roundTripMs > ANSWER_MS_MAX)
    const added = Array.from({ length: Math.min(misses, BAD_MISSES) }, () => nowMs)
    this.#missesMs = [...this.#missesMs, ...added].slice(-BAD_MISSES)
    this.#sequence = sequence
    this.#answerMs = nowMs
  }

  /** Small pings tell a link that loses large packets from a firewall that drops all pings. */
  onSmallAnswer(nowMs: number): void {
    this.#smallAnswerMs = nowMs
  }

  /** `reportAgeMs`: the time since the server has last reached the monitor. */
  verdict(nowMs: number, reportAgeMs: number): Verdict {
    const silentMs = nowMs - this.#answerMs
    const isDeaf = Math.min(silentMs, nowMs - this.#smallAnswerMs) >= BLOCKED_MS
    if (isDeaf && reportAgeMs <= REPORT_AGE_MS_MAX) return { ...UNMEASURED, isBlocked: true }
    const missesWithin = (ms: number): number =>
      this.#missesMs.filter((missMs) => missMs > nowMs - ms).length
    const isPaused = silentMs >= PAUSE_MS
    const hasWindow = nowMs - this.#startMs >= GOOD_WINDOW_MS
    return {
      isGood: hasWindow && !isPaused && missesWithin(GOOD_WINDOW_MS) <= GOOD_MISSES_MAX,
      isSuspect:
        isPaused || (missesWithin(RECENT_MS) > 0 && missesWithin(BAD_WINDOW_MS) >= BAD_MISSES / 2),
      isSilent: silentMs >= SILENT_MS,
      isBad: silentMs >= DOWN_MS || missesWithin(BAD_WINDOW_MS) >= BAD_MISSES,
      isBlocked: false,
    }
  }
}

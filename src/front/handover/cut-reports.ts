/**
 * A replaced process has no admin port, so the process that serves shows its cut responses in the metrics. They are not
 * in the report of `work-reports.ts`, because a running process of 0.9.0 sends and expects this one.
 */
import { setTimeout as sleep } from 'node:timers/promises'

/** As often as the shards report. */
const INTERVAL_MS = 1_000
/** A report that nobody receives delays a stop, or the new start after a crash, by no more than this. */
const ENDING_MS = 2_000

interface CutReportsDeps {
  /** The responses that this process has cut since its start. */
  readonly total: () => number
  readonly send: (count: number) => Promise<void>
  /** Resolves when the whole front stops or has crashed. */
  readonly ending: Promise<unknown>
}

/** Reports the cuts until `retired` resolves. Resolves when all reports have arrived or failed. */
export async function reportCuts(
  { total, send, ending }: CutReportsDeps,
  retired: Promise<void>,
): Promise<void> {
  let reported = total()
  let sent: Promise<unknown> = Promise.resolve()
  const report = (): void => {
    const count = total() - reported
    if (count <= 0) return
    reported += count
    // The log has the cuts, too. A second attempt could count them twice.
    sent = Promise.allSettled([sent, send(count)])
  }
  const timer = setInterval(report, INTERVAL_MS)
  await retired.finally(() => clearInterval(timer))
  report()
  await Promise.race([sent, ending.then(() => sleep(ENDING_MS))])
}

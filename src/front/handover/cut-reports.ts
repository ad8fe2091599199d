/** A replaced process has no admin port, so the process that serves shows its cut responses in the metrics. */

/** As often as the shards report. */
const INTERVAL_MS = 1_000

interface CutReportsDeps {
  /** The responses that this process has cut since its start. */
  readonly total: () => number
  readonly send: (count: number) => Promise<void>
}

/** Reports the cuts until `retired` resolves. Resolves when all reports have arrived or failed. */
export async function reportCuts(
  { total, send }: CutReportsDeps,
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
  await sent
}

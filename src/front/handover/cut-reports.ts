/** A replaced process has no admin port, so the process that serves shows its cut responses in the metrics. */

/** As often as the shards report. */
const INTERVAL_MS = 1_000

interface CutReportsDeps {
  /** The responses that this process has cut since its start. */
  readonly total: () => number
  readonly send: (count: number) => Promise<void>
}

/** Reports the cuts until `retired` resolves. */
export async function reportCuts(
  { total, send }: CutReportsDeps,
  retired: Promise<void>,
): Promise<void> {
  let reported = total()
  const report = async (): Promise<void> => {
    const count = total() - reported
    if (count <= 0) return
    reported += count
    // The log has the cuts, too. A second attempt could count them twice.
    await send(count).catch(() => {})
  }
  const timer = setInterval(report, INTERVAL_MS)
  await retired.finally(() => clearInterval(timer))
  await report()
}

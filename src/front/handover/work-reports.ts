/** A replaced process has no admin port, so it reports its work to the process that serves, and takes orders from there. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ReplacedOrders, ReplacedReport } from '../../admin/replaced-report.ts'
import { figuresOf, type Reading } from '../metrics/figures.ts'

/** As often as the shards report. */
const INTERVAL_MS = 1_000
/** A last report that nobody receives delays the end of the process by no more than this. */
const ENDING_MS = 2_000
/** The rows of further routes and targets are left out, because the admin API limits the size of a body. */
const ROWS_BYTES_MAX = 32_768

interface WorkReportsDeps {
  readonly read: () => Reading
  readonly state: () => Omit<ReplacedReport, 'totals' | 'routes' | 'targets' | 'isOver'>
  readonly send: (report: ReplacedReport) => Promise<ReplacedOrders>
  readonly obey: (orders: ReplacedOrders) => void
}

/** Reports until `retired` resolves, and once more after that. */
export async function reportWork(deps: WorkReportsDeps, retired: Promise<void>): Promise<void> {
  let before = deps.read()
  const takeReport = (isOver: boolean): ReplacedReport => {
    const now = deps.read()
    const { totals, routes, targets } = figuresOf(now, before)
    // A failed report is not repeated, because its counters could then count twice.
    before = now
    return { ...deps.state(), totals, routes: fitting(routes), targets: fitting(targets), isOver }
  }
  let sending: Promise<unknown> | undefined
  const report = (): void => {
    sending ??= deps
      .send(takeReport(false))
      .then(deps.obey)
      // The admin port is closed during a further restart.
      .catch(() => {})
      .finally(() => {
        sending = undefined
      })
  }
  report()
  const timer = setInterval(report, INTERVAL_MS)
  await retired.finally(() => clearInterval(timer))
  const last = Promise.resolve(sending).then(() => deps.send(takeReport(true)))
  await Promise.race([last.catch(() => {}), sleep(ENDING_MS, undefined, { ref: false })])
}

function fitting(rows: ReplacedReport['routes']): ReplacedReport['routes'] {
  let bytes = 0
  return rows.filter((row) => {
    bytes += Buffer.byteLength(JSON.stringify(row))
    return bytes <= ROWS_BYTES_MAX
  })
}

/** What the process that serves knows of the work of the processes that it has replaced. */
import type { ReplacedReport } from '../../admin/replaced-report.ts'
import type { ReplacedFrontInfo } from '../../wire/rpc.ts'
import { valuesOf } from '../metrics/figures.ts'
import { addStats, emptyStats, type ShardStats, TrafficSum } from '../metrics/metrics.ts'
import { isRunning, REPLACED_MAX } from './replaced-processes.ts'

/** The first process of a front outlives its connections, and its last report may be lost. */
const SILENT_MS_MAX = 10_000
/** More than `REPLACED_MAX` run only until the oldest ones have cut their connections. */
const REPORTS_MAX = 4 * REPLACED_MAX

export class ReplacedWork {
  readonly #latest = new Map<number, ReplacedReport & { readonly atMs: number }>()
  readonly #counted = emptyStats()
  readonly #countedTraffic = new TrafficSum()

  /** `inherited`: the `reports` of the last process. They stand in until each process has reported to this one. */
  constructor(inherited: readonly ReplacedReport[] = []) {
    for (const report of inherited) this.#keep(report)
  }

  /** `configured`: only its routes and targets are counted. */
  add(report: ReplacedReport, configured: TrafficSum): void {
    const routes = report.routes.filter(([name]) => configured.routes.has(name))
    const targets = report.targets.filter(([name]) => configured.targets.has(name))
    const { stats, traffic } = valuesOf({ ...report, routes, targets }, 'counters')
    addStats(this.#counted, stats)
    this.#countedTraffic.add(traffic)
    this.#keep(report)
  }

  #keep(report: ReplacedReport): void {
    if (report.isOver) this.#latest.delete(report.pid)
    else if (this.#latest.has(report.pid) || this.reports().length < REPORTS_MAX)
      this.#latest.set(report.pid, { ...report, atMs: performance.now() })
  }

  /** The last report of each process that still has connections. */
  reports(): ReplacedReport[] {
    return [...this.#latest.values()].flatMap(({ atMs, ...report }) => {
      const ageMs = Math.round(performance.now() - atMs)
      if (ageMs < SILENT_MS_MAX && isRunning(report.pid))
        return [{ ...report, leftMs: Math.max(0, report.leftMs - ageMs) }]
      this.#latest.delete(report.pid)
      return []
    })
  }

  infos(): ReplacedFrontInfo[] {
    return this.reports().map(({ pid, totals, leftMs, memoryBytes }) => {
      return { pid, responses: totals['inFlight'] ?? 0, leftMs, memoryBytes }
    })
  }

  get responses(): number {
    return this.infos().reduce((sum, { responses }) => sum + responses, 0)
  }

  get memoryBytes(): number {
    return this.reports().reduce((sum, { memoryBytes }) => sum + memoryBytes, 0)
  }

  /** The requests in flight, by the URL of their upstream. */
  inFlight(): Map<string, number> {
    const sums = new Map<string, number>()
    for (const [url, count] of this.reports().flatMap(({ upstreams }) => Object.entries(upstreams)))
      sums.set(url, (sums.get(url) ?? 0) + count)
    return sums
  }

  addToStats<Stats extends ShardStats>(stats: Stats): Stats {
    addStats(stats, this.#counted)
    for (const report of this.reports()) addStats(stats, valuesOf(report, 'gauges').stats)
    return stats
  }

  addToTraffic(traffic: TrafficSum): TrafficSum {
    traffic.addEnded(this.#countedTraffic)
    for (const report of this.reports()) traffic.add(valuesOf(report, 'gauges').traffic)
    return traffic
  }
}

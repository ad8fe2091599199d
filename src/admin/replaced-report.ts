/** What a replaced process of a front and the process that serves tell each other every second. */
import { refuse } from './queries.ts'

export type NamedValues = Readonly<Record<string, number>>

/** What the counters have gained since the last report, and the gauges. */
export interface Figures {
  readonly totals: NamedValues
  readonly routes: readonly (readonly [route: string, values: NamedValues])[]
  readonly targets: readonly (readonly [target: string, values: NamedValues])[]
}

export interface ReplacedReport extends Figures {
  readonly pid: number
  /** The time since it was replaced. */
  readonly waitedMs: number
  /** The time until it cuts its connections. */
  readonly leftMs: number
  readonly memoryBytes: number
  /** The requests in flight, by the URL of their upstream. */
  readonly upstreams: NamedValues
  /** Its last connection has closed. */
  readonly isOver: boolean
}

export interface ReplacedOrders {
  /** The time that `finishTimeoutMs` leaves the process, and the time that `--finish-timeout` leaves it. */
  readonly finishLeftMs: number
  readonly deadlineLeftMs?: number | undefined
  readonly draining: readonly { readonly url: string; readonly boundMs: number }[]
}

/** Throws `ARIES_E_BAD_REQUEST`. */
export function replacedReport(body: Readonly<Record<string, unknown>>): ReplacedReport {
  const { pid, waitedMs, leftMs, memoryBytes, totals, upstreams, routes, targets, isOver } = body
  const isValid =
    Number.isSafeInteger(pid) &&
    pid !== 0 &&
    [pid, waitedMs, leftMs, memoryBytes].every(isAmount) &&
    [totals, upstreams].every(areNamedValues) &&
    [routes, targets].every(areRows)
  if (!isValid) refuse('the body is not the report of a replaced process of a front')
  const report = { pid, waitedMs, leftMs, memoryBytes, totals, upstreams, routes, targets }
  return { ...report, isOver: isOver === true } as ReplacedReport
}

function isAmount(value: unknown): boolean {
  return typeof value === 'number' && value >= 0 && Number.isFinite(value)
}

function areNamedValues(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Object.values(value).every(isAmount)
}

function areRows(value: unknown): boolean {
  const isRow = (row: unknown): boolean =>
    Array.isArray(row) && typeof row[0] === 'string' && areNamedValues(row[1])
  return Array.isArray(value) && value.every(isRow)
}

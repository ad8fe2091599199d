/** The rows of the benchmark `site`, which the documentation reads, too. */

export interface SiteRow {
  readonly proxy: string
  readonly startP99Ms: number
  readonly steadyCpuUs: number
  readonly fullCpuUs: number
  readonly largeCpuUs: number
  readonly largeP99Ms: number
  readonly memoryMb: number
  readonly failed: number
}

export const SITE_FIGURES = {
  startP99Ms: 'p99 in the first 4 s, at 1,900 requests a second, ms',
  steadyCpuUs: 'CPU for a request at 1,900 a second, µs',
  fullCpuUs: 'CPU for a request at full load, µs',
  largeCpuUs: 'CPU for a response of 64 KiB, µs',
  largeP99Ms: 'p99 of these at full load, ms',
  memoryMb: 'memory (PSS), MiB',
} as const satisfies Partial<Record<keyof SiteRow, string>>

/** The latency during `aries restart`. */
export interface RestartRow {
  readonly warmUp: 'on' | 'off'
  /** Seconds count from the command. */
  readonly points: readonly (readonly [seconds: number, p99Ms: number])[]
  readonly failed: number
}

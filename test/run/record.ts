/** The record of all verdicts. All clones of a user share it, because a verdict names its inputs by their content. */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'

export interface Verdict {
  readonly unit: string
  /**
   * `skipped`: at least one test of the unit did not run. `unclear`: another unit in its process has failed. `stopped`: the
   * run has ended before the unit.
   */
  readonly outcome: 'passed' | 'failed' | 'skipped' | 'unclear' | 'stopped'
  /** Absent if the inputs changed during the run, so that nobody knows which files the unit has met. */
  readonly inputs?: string
  readonly beganAt: string
  readonly seconds: number
  /** Why tests were skipped. */
  readonly reasons?: readonly string[]
  /** The file with the output of a failure. */
  readonly log?: string
}

const { ARIES_TEST_RECORD, XDG_CACHE_HOME } = process.env
export const RECORD_FOLDER =
  ARIES_TEST_RECORD || join(XDG_CACHE_HOME || join(homedir(), '.cache'), 'aries/tests')
const FILE = join(RECORD_FOLDER, 'verdicts.jsonl')

/** The verdicts of each unit, the oldest first. */
export function readRecord(): Map<string, Verdict[]> {
  const lines = existsSync(FILE) ? readFileSync(FILE, 'utf8').split('\n') : []
  const verdicts = lines.flatMap((line) => {
    try {
      return JSON.parse(line) as Verdict
    } catch {
      // A full disk or a power cut has torn the line.
      return []
    }
  })
  return Map.groupBy(verdicts, ({ unit }) => unit)
}

/** Adds the verdict, and keeps `output` beside it if the unit has failed. Returns what it has written. */
export function addToRecord(verdict: Verdict, output: string): Verdict {
  mkdirSync(join(RECORD_FOLDER, 'failures'), { recursive: true })
  const name = `${verdict.beganAt}-${verdict.unit}`.replaceAll(/[^\w.]+/g, '-')
  const log = join(RECORD_FOLDER, 'failures', `${name}.tap`)
  const hasFailed = verdict.outcome === 'failed'
  if (hasFailed) writeFileSync(log, output)
  const written = hasFailed ? { ...verdict, log } : verdict
  // The line break comes first, so that a torn line does not take this line with it.
  appendFileSync(FILE, `\n${JSON.stringify(written)}`)
  return written
}

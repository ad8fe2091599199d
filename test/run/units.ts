/** A unit is what gets a verdict: a test file, a promise, or a check of a release. This file lists the test files. */
import { globSync } from 'node:fs'
import type { Test } from 'tap'
import { whyNoRing } from '../../src/net/ring/probe.ts'
import { runsAlone } from '../alone.ts'
import { type Area, areasReadBy } from './inputs.ts'

interface Basics {
  readonly name: string
  readonly runsAlone: boolean
  readonly timeoutS: number
  readonly reads: readonly Area[]
}

/** A program that prints TAP. */
export interface Program extends Basics {
  readonly file: string
  readonly args?: readonly string[]
  readonly env?: NodeJS.ProcessEnv
}

/** Runs in the process of the runner, where it shares builds with other checks. */
export interface Check extends Basics {
  readonly run: (t: Test) => Promise<void> | void
}

export type Unit = Program | Check

/** The search for a planted bug may need thousands of seeds, and busy programs are watched for ten minutes. */
const SLOWEST = /\.planted\.|commands\/busy\./
const TIMEOUT_S = { slowest: 3_600, other: 600 }
/** These files run on Node's sockets, too, where io_uring is the default. */
const ON_BOTH_TRANSPORTS = '.sockets.'
/** These files run below a keeper, too, as the shipped units do. */
const SUPERVISED = ['reload-identity.long', 'reload.sockets', 'shard-crash'].map(
  (name) => `test/contract/front/${name}.test.ts`,
)
/** What takes longest comes first, so that the other cores have work until the end. */
const FIRST = [
  'test/contract/releases/',
  'test/contract/cluster/trial',
  'test/contract/cluster/deploy',
  'test/store/postgres.',
  'test/contract/',
  'test/host/',
  'test/sim/',
]

export const isQuick = (file: string): boolean => !/\.(long|planted)\.test\.ts$/.test(file)

export function testFiles(): string[] {
  const rank = (file: string): number => {
    const at = FIRST.findIndex((part) => file.startsWith(part))
    return at === -1 ? FIRST.length : at
  }
  return globSync('test/**/*.test.ts')
    .toSorted()
    .toSorted((a, b) => rank(a) - rank(b))
}

/** `env`: variables for all of them, as for the imitation of macOS, which has no io_uring. */
export function unitsOf(files: readonly string[], env?: NodeJS.ProcessEnv): Program[] {
  const hasRing = !env && process.env['ARIES_SOCKETS'] === undefined && whyNoRing() === undefined
  return files.flatMap((file) => {
    const unit = { ...unitOf(file), ...(env && { env }) }
    if (!hasRing || !file.includes(ON_BOTH_TRANSPORTS)) return unit
    return [unit, { ...unit, name: `${file} on Node's sockets`, env: { ARIES_SOCKETS: 'node' } }]
  })
}

export function supervisedUnitsOf(files: readonly string[]): Program[] {
  const env = { ARIES_TEST_SUPERVISE: '1' }
  return SUPERVISED.filter((file) => files.includes(file)).map((file) => ({
    ...unitOf(file),
    name: `${file} below a keeper`,
    env,
  }))
}

function unitOf(file: string): Program {
  const timeoutS = SLOWEST.test(file) ? TIMEOUT_S.slowest : TIMEOUT_S.other
  return { name: file, file, timeoutS, runsAlone: runsAlone(file), reads: areasReadBy(file) }
}

/** The cores are idle before each unit that runs alone, unless these units follow each other. */
export function aloneFirst<Some extends Unit>(units: readonly Some[]): Some[] {
  return units.toSorted((a, b) => Number(b.runsAlone) - Number(a.runsAlone))
}

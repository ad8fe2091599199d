/** What the full run and the gate print. */
import { dirname } from 'node:path'
import type { Verdict } from './record.ts'

const EXCERPT_LINES_MAX = 60
const LINE_LENGTH_MAX = 300
const SLOWEST = 10

export type Counts = Record<'passed' | 'failed' | 'skipped' | 'left', number>

export function row(state: string, seconds: number, name: string): string {
  return `${state.padEnd(7)} ${seconds.toFixed(0).padStart(4)} s  ${name}`
}

export function failure({ beganAt, unit, log }: Verdict): string {
  return `${beganAt}  ${unit}\n  ${log}`
}

export function verdict(ended: Verdict, output: string, place: string): string {
  const { outcome, seconds, unit, inputs, reasons = [], log } = ended
  const notes = [
    ...reasons,
    ...(inputs === undefined ? ['Its inputs have changed during the run, so it stays due.'] : []),
    ...(log === undefined ? [] : [...excerptOf(output), `The whole output is in ${log}`]),
  ]
  return [`${place.padStart(7)}  ${row(outcome, seconds, unit)}`, ...notes].join('\n           ')
}

/** The failed assertions of a TAP text with their differences, or else its end. */
function excerptOf(output: string): string[] {
  const failures = output.match(/^( *)not ok .*(\n\1 {2}---\n(.*\n)*?\1 {2}\.\.\.$)?/gm)
  const lines = failures
    ? failures
        .map((text) => text.replace(/^( *)(stack|source): .*\n(\1 .*\n|\n)*/gm, ''))
        .flatMap((text) => text.split('\n'))
        .slice(0, EXCERPT_LINES_MAX)
    : output.trimEnd().split('\n').slice(-EXCERPT_LINES_MAX)
  return lines.map((line) => line.slice(0, LINE_LENGTH_MAX))
}

export function progress(running: ReadonlyMap<{ readonly name: string }, Date>): string {
  const secondsSince = (began: Date): string => ((Date.now() - began.getTime()) / 1_000).toFixed(0)
  const units = Array.from(running, ([{ name }, began]) => `${name} (${secondsSince(began)} s)`)
  return `         running: ${units.join(', ')}`
}

export function races(failures: readonly Verdict[]): string {
  const title = 'These failed and later passed with the same inputs. Each has found a race:'
  return ['', title, ...failures.map(failure)].join('\n')
}

export function leftOut(names: readonly string[]): string {
  const folderOf = (name: string): string =>
    name.startsWith('test/')
      ? dirname(name)
      : name.split(' ')[0]!.replace(/^release\/.*/, 'release')
  const folders = Map.groupBy(names.toSorted(), folderOf)
  return [
    `\nThe gate has left out ${names.length} units. \`npm run test:full\` runs them, and its \`--list\` names them:`,
    ...Array.from(folders, ([folder, own]) => `${String(own.length).padStart(5)}  ${folder}`),
  ].join('\n')
}

/** `earlier`: the units that had passed before this run. */
export function count(
  verdicts: readonly Verdict[],
  { due, earlier }: { readonly due: number; readonly earlier: number },
): Counts {
  const of = (outcome: Verdict['outcome']): Verdict[] =>
    verdicts.filter((verdict) => verdict.outcome === outcome)
  const passed = of('passed').filter(({ inputs }) => inputs !== undefined).length
  const [failed, skipped] = [of('failed').length, of('skipped').length]
  return { passed: passed + earlier, failed, skipped, left: due - passed - failed - skipped }
}

export function summary(
  verdicts: readonly Verdict[],
  { passed, failed, skipped, left }: Counts,
  { total, pass, fail, skip }: Record<'total' | 'pass' | 'fail' | 'skip', number>,
): string {
  const rowOf = ({ outcome, seconds, unit, reasons }: Verdict): string =>
    row(outcome, seconds, reasons ? `${unit}: ${reasons.join('; ')}` : unit)
  const section = (title: string, own: readonly Verdict[]): string[] =>
    own.length === 0 ? [] : ['', title, ...own.map(rowOf)]
  return [
    ...section(
      'The slowest:',
      verdicts.toSorted((a, b) => b.seconds - a.seconds).slice(0, SLOWEST),
    ),
    ...section(
      'Without a pass:',
      verdicts.filter(({ outcome }) => outcome !== 'passed'),
    ),
    '',
    `Assertions of this run: { total: ${total}, pass: ${pass}, fail: ${fail}, skip: ${skip} }`,
    `Units: ${passed} passed, ${failed} failed, ${skipped} skipped, ${left} left for the next run`,
  ].join('\n')
}

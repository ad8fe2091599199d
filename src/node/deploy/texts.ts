/** Puts the progress and the outcome of a run into words, for deploys and pushes. */
import { copiesText, count, harmless, milliseconds } from '../../admin/text.ts'
import { formatQuantity } from '../../config/text/units.ts'
import {
  type DeployReport,
  type Finding,
  isUndoing,
  stageText,
  type TrialInfo,
  type TurnTotals,
} from '../../wire/trial.ts'
import { presentNodes } from './plan.ts'

export interface ComparedReport extends DeployReport {
  /** Set if the node runs other code than another node. */
  readonly warning?: string
}

export function progressText(info: TrialInfo): string {
  const { stage, leftMs, waitsFor, comparisons, isFinal, onlyCommands } = info
  const final = isFinal ? '; the states are migrated, so the release cannot be undone' : ''
  const waits = waitsFor === undefined ? final : `; waiting for ${waitsFor}`
  if (stage === 'starting' || stage === 'accepted' || isUndoing(stage))
    return stageText(info) + waits
  const sum = (of: (totals: TurnTotals) => number): number =>
    comparisons.reduce((all, each) => all + of(each.new), 0)
  const failed = sum((totals) => totals.failed + totals.serverErrors)
  const figures = `${count(
    sum((totals) => totals.turns),
    onlyCommands ? 'request' : 'turn',
  )} so far, ${failed} failed, ${Math.ceil(leftMs / 1_000)} s left`
  return `${stageText(info)}: ${figures}${waits}`
}

export function acceptedLines(info: TrialInfo): string[] {
  const { generation, durationMs, unseen, background = [] } = info
  const nodes = presentNodes(info).join(', ')
  const accepted = `the new code is accepted on ${nodes} (generation ${generation}) after a trial of ${formatQuantity(durationMs, 'ms')}`
  const missed = `the trial may have missed faults, because the new code handled ${unseen.join(', ')}`
  const unjudged = `the trial has judged only the crashes and the memory of ${background.join(', ')}: it cannot see the work of a command without a port`
  return [
    accepted,
    ...(unseen.length > 0 ? [missed] : []),
    ...(background.length > 0 ? [unjudged] : []),
  ]
}

export function undoneLines(info: TrialInfo, finding: Finding): string[] {
  const { staying, migrated, relapse } = info
  const nodes = presentNodes(info).join(', ')
  const lines = [
    `the new code is ${staying.count > 0 ? 'stopped' : 'undone'} on ${nodes}: ${findingText(finding)}`,
  ]
  if (staying.count > 0) {
    const more =
      staying.count > staying.names.length
        ? ` and ${staying.count - staying.names.length} more`
        : ''
    lines.push(
      `these workers stay with the new code, because the old code cannot read their migrated state: ${staying.names.join(', ')}${more}`,
    )
  }
  if (migrated.length > 0)
    lines.push(`these databases keep the migrations of the new code: ${migrated.join(', ')}`)
  if (relapse) lines.push(`the old code does worse than before the trial: ${findingText(relapse)}`)
  if (staying.count > 0) {
    lines.push(
      'do not restore the old files: fix the new code, keep its `version`, `migrate` and `schema`, and deploy again',
    )
  } else if (relapse) {
    lines.push(
      'the new code has probably changed stored data: deploy code that reads both the old and the new format, with `--trial 0`',
    )
  } else {
    lines.push(
      'restore the old files or deploy working code, because a node that restarts loads what is on its disk',
    )
  }
  return lines
}

const ERROR_HEADING = '. The first error:\n  '

export function findingText({ reason, error }: Finding): string {
  return error === undefined ? reason : reason + ERROR_HEADING + error.replaceAll('\n', '\n  ')
}

/** The error of a `findingText` may quote a secret. */
export function withoutError(text: string): string {
  return text.split(ERROR_HEADING)[0]!
}

/** A difference undoes nothing, so machines that differ on purpose can get their code. */
export function comparedReports({ reports = [] }: TrialInfo): ComparedReport[] {
  const known = reports.filter(
    ({ failure, fingerprint }) => failure === null && fingerprint !== undefined,
  )
  // Whether unchanged code is the new or a stale one shows only at a node that has changed.
  const newest = known.find((report) => !isUnchanged(report)) ?? known[0]
  return reports.map((report) => {
    if (!known.includes(report) || report.fingerprint === newest!.fingerprint) return report
    const why = isUnchanged(report) ? 'its files have not changed' : 'its files differ'
    const todo = 'give all machines the same files, then deploy again'
    return { ...report, warning: `runs other code than ${newest!.node}: ${why}; ${todo}` }
  })
}

function isUnchanged({ fingerprint, oldFingerprint }: DeployReport): boolean {
  return fingerprint !== undefined && fingerprint === oldFingerprint
}

/** A line for each node of a run without a trial. The reason for an undo stands once. */
export function reportLines(reports: readonly ComparedReport[]): string[] {
  const firstFailed = reports.find(({ failure }) => failure !== null)
  return reports.map((report) => {
    const { node, moved, left, failure } = report
    if (failure === null) return acceptedLine(report)
    const stays =
      moved === 0
        ? 'with all workers'
        : `with ${count(left, 'worker')} (${moved} already moved to the new code)`
    const why = report === firstFailed ? `: ${harmless(failure)}` : ''
    return `${node} stays on the old code ${stays}${why}`
  })
}

function acceptedLine(report: ComparedReport): string {
  const { node, generation, moved, copies, ms, warning } = report
  const done = [
    ...(copies ? [`${copiesText(copies)} started`] : []),
    ...(copies && moved === 0 ? [] : [`${count(moved, 'worker')} moved`]),
  ]
  const figures = `(generation ${generation}): ${done.join(' and ')} in ${milliseconds(ms)}`
  if (warning) return `${node} runs the code on its disk ${figures}\nwarning: ${node} ${warning}`
  const same =
    isUnchanged(report) && copies === undefined ? '; its modules are the same as before' : ''
  return `${node} runs the new code ${figures}${same}`
}

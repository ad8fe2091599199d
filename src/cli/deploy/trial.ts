/** `aries deploy` with a trial. The nodes run it; the command only starts it, and shows what they do. */

import { setTimeout as sleep } from 'node:timers/promises'
import { type Column, count, harmless, table } from '../../admin/text.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { commandIn } from '../../config/command-line.ts'
import { formatQuantity } from '../../config/text/units.ts'
import { DEPLOYING } from '../../wire/rpc.ts'
import {
  bucketEndMs,
  type Comparison,
  type Finding,
  isUndoing,
  quantileBucket,
  type Side,
  stageText,
  type TrialInfo,
  type TurnTotals,
} from '../../wire/trial.ts'
import { type AdminCalls, changing } from '../admin/client.ts'
import { nodesInOrder } from '../admin/node-order.ts'
import { waitText, watchResponses } from '../admin/running-work.ts'
import type { FinishOptions, ReadOptions } from '../terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson, remark } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/signals.ts'

const POLL_MS = 300
/** A line of progress is repeated after this time, with its present figures. */
const PROGRESS_MS = 10_000
/** How long the command tries while no node tells it of the trial. */
const SILENCE_MS_MAX = 30_000
const GOES_ON =
  'the trial goes on in the cluster: `aries status` shows it, and `aries deploy --cancel` undoes it'

interface TrialPlan {
  readonly nodes: readonly string[] | undefined
  readonly durationMs: number
  readonly generation: (client: AdminCalls) => Promise<number>
}

interface PushWatch {
  /** Cancels the trial. */
  readonly signal: AbortSignal
  readonly say: (text: string) => void
  /** Called again and again while `TrialInfo.awaitsFronts` holds. */
  readonly onAwaitsFronts: () => void
  /** Called again and again while the nodes undo the code. */
  readonly onUndoing: () => void
}

/** Resolves with the exit code: 1 unless the new code is accepted. */
export async function deployOnTrial(options: ReadOptions, plan: TrialPlan): Promise<number> {
  ignoreClosedOutput()
  let isCancelled = false
  const leave = (): void => {
    remark(GOES_ON)
    process.exit(EXIT.failed)
  }
  const removeHandlers = onStopSignals({
    onFirst: (signal) => {
      if (signal !== 'SIGINT') leave()
      remark('cancelled: the new code is undone, and the old code serves again')
      isCancelled = true
    },
    onSecond: leave,
  })
  try {
    const info = await changing(options, async (client) => {
      const remarkOnResponses = await watchResponses(client)
      const { id } = await start(client, plan, () => isCancelled)
      const result = await follow(client, id, () => isCancelled)
      await remarkOnResponses()
      return result
    })
    printResult(info, options)
    return info.stage === 'accepted' ? EXIT.ok : EXIT.failed
  } finally {
    removeHandlers()
  }
}

/** The trial of the code that `aries push` has staged. Resolves with the reason if the code is not accepted. */
export async function trialOfPush(
  client: AdminCalls,
  plan: TrialPlan,
  { signal, ...watch }: PushWatch,
): Promise<string | undefined> {
  const { id } = await start(client, plan, () => signal.aborted)
  const info = await follow(client, id, () => signal.aborted, watch)
  const { finding, lateFinding } = info
  if (lateFinding) return findingText(lateFinding)
  const nodes = info.nodes.filter((node) => !info.lostNodes.includes(node)).join(', ')
  if (!finding) {
    for (const line of acceptedLines(info, nodes)) watch.say(line)
    return undefined
  }
  // The last line is advice about the files on the disks.
  return undoneLines(info, finding, nodes).slice(0, -1).join('\n')
}

/** `aries deploy --cancel`. Resolves with the exit code: 1 if the new code was accepted first. */
export async function cancelTrial(options: FinishOptions): Promise<number> {
  const info = await changing<TrialInfo | { stopped: string | null }>(options, async (client) => {
    const statuses = await client.call('status')
    const remarkOnResponses = await watchResponses(client)
    const [running] = await client.call('canceltrial')
    const waiting = statuses.find(
      (status) => waitText(status) && status.notes.some((note) => note.startsWith(DEPLOYING)),
    )
    if (!running && waiting) return { stopped: waiting.id }
    if (!running && options.finishTimeout !== undefined) return { stopped: null }
    if (!running)
      throw new AriesError(
        'ARIES_E_BAD_REQUEST',
        'no code is on trial, so there is nothing to cancel',
      )
    return follow(client, running.id, () => false).finally(remarkOnResponses)
  })
  if ('stopped' in info) {
    if (options.json) printJson(info)
    else if (info.stopped === null)
      print('no deploy runs; old processes end when --finish-timeout is over')
    else print(`${info.stopped} stops its deploy; workers that have moved keep the new code`)
    return EXIT.ok
  }
  printResult(info, options)
  return info.stage === 'accepted' ? EXIT.failed : EXIT.ok
}

/** Waits for the end of another trial first. */
async function start(
  client: AdminCalls,
  plan: TrialPlan,
  isCancelled: () => boolean,
): Promise<TrialInfo> {
  const nodes = [...(await nodesInOrder(client, plan.nodes))]
  const [id] = nodes
  if (id === undefined)
    throw new AriesError(
      'ARIES_E_NO_TARGET',
      'the cluster has no nodes, so it has no code to put on trial; add a node first',
    )
  for (let hasWaited = false; !isCancelled(); hasWaited = true) {
    try {
      const generation = await plan.generation(client)
      return await client.call('starttrial', { id, nodes, generation, durationMs: plan.durationMs })
    } catch (error) {
      if (toAriesError(error).code !== 'ARIES_E_TRIAL_RUNS') throw error
    }
    if (!hasWaited)
      remark('waiting for the end of another trial; `aries deploy --cancel` undoes that trial')
    await sleep(4 * POLL_MS)
  }
  throw new AriesError('ARIES_E_TRIAL_RUNS', 'the command was cancelled before its trial began')
}

async function follow(
  client: AdminCalls,
  id: string,
  isCancelled: () => boolean,
  { say = remark, onAwaitsFronts, onUndoing }: Partial<PushWatch> = {},
): Promise<TrialInfo> {
  let heardMs = performance.now()
  let last = { state: '', atMs: 0 }
  for (;;) {
    if (isCancelled()) await client.call('canceltrial').catch(() => undefined)
    const all = await client.call('trials').catch(() => [])
    const info = all.find((each) => each.id === id)
    const nowMs = performance.now()
    if (info?.isOver) return info
    if (info) {
      heardMs = nowMs
      if (info.awaitsFronts) onAwaitsFronts?.()
      if (isUndoing(info.stage)) onUndoing?.()
      const state = `${stageText(info)} ${info.waitsFor}`
      if (state !== last.state || nowMs - last.atMs >= PROGRESS_MS) {
        say(harmless(progressText(info)))
        last = { state, atMs: nowMs }
      }
    } else if (nowMs - heardMs > SILENCE_MS_MAX) {
      throw new AriesError(
        'ARIES_E_ADMIN_UNREACHABLE',
        `no node reports the trial any more; if a node is still alive, ${GOES_ON}`,
      )
    }
    await sleep(POLL_MS)
  }
}

function progressText(info: TrialInfo): string {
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

function printResult(info: TrialInfo, { json }: ReadOptions): void {
  if (json) printJson(info)
  else print(harmless(resultText(info)))
}

type Row = Comparison & { readonly side: Side }

const COLUMNS: readonly Column<Row>[] = [
  { title: 'NAME', cell: ({ name }) => commandIn(name) ?? name },
  { title: 'KIND', cell: ({ name, kind }) => (commandIn(name) ? 'command' : kind) },
  { title: 'CODE', cell: ({ side }) => side },
  { title: 'TURNS', right: true, cell: (row) => row[row.side].turns },
  { title: 'FAILED', right: true, cell: (row) => row[row.side].failed },
  { title: 'TIMEOUTS', right: true, cell: (row) => row[row.side].timeouts },
  { title: '5XX', right: true, cell: (row) => row[row.side].serverErrors },
  { title: 'MEDIAN', right: true, cell: (row) => medianText(row[row.side]) },
]

function medianText(totals: TurnTotals): string {
  return totals.turns === 0 ? '-' : `< ${bucketEndMs(quantileBucket(totals, 0.5))} ms`
}

function resultText(info: TrialInfo): string {
  const { comparisons, lostNodes } = info
  const rows = comparisons.flatMap((each) =>
    (['old', 'new'] as const).map((side): Row => ({ ...each, side })),
  )
  const hasServed = comparisons.some((each) => each.new.turns > 0)
  const nodes = info.nodes.filter((node) => !lostNodes.includes(node)).join(', ')
  const lines = info.finding ? undoneLines(info, info.finding, nodes) : acceptedLines(info, nodes)
  if (lostNodes.length > 0) {
    lines.push(
      `${lostNodes.join(', ')} left the trial. A node that starts runs the code on its disk; \`aries status\` warns if that code differs from the code of the other nodes.`,
    )
  }
  return [...(hasServed ? [table(COLUMNS, rows, { plain: true }), ''] : []), ...lines].join('\n')
}

function acceptedLines({ generation, durationMs, unseen }: TrialInfo, nodes: string): string[] {
  const accepted = `the new code is accepted on ${nodes} (generation ${generation}) after a trial of ${formatQuantity(durationMs, 'ms')}`
  return unseen.length === 0
    ? [accepted]
    : [
        accepted,
        `the trial may have missed faults, because the new code handled ${unseen.join(', ')}`,
      ]
}

function undoneLines(
  { staying, migrated, relapse }: TrialInfo,
  finding: Finding,
  nodes: string,
): string[] {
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

function findingText({ reason, error }: Finding): string {
  return error === undefined
    ? reason
    : `${reason}. The first error:\n  ${error.replaceAll('\n', '\n  ')}`
}

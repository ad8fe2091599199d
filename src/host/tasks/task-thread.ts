/** What both kinds of task threads share: modules, and finding the task that caused an error. */

import { parentPort } from 'node:worker_threads'
import { collectAtRest } from '../../base/garbage.ts'
import { reportLimitsTo } from '../../base/limits.ts'
import { Port } from '../../base/port.ts'
import { DEV } from '../../config/running.ts'
import { resolveAriesForAuthors } from '../../worker/author-import.ts'
import { useLeanResponse } from '../../worker/lean-response.ts'
import { useLeanRequest } from '../../worker/request.ts'
import { messageOf } from '../authors/author-errors.ts'
import { installCodeHooks } from '../authors/code-image.ts'
import { copyPrinted } from '../authors/printed.ts'
import { type CountedTurn, TurnCounts } from '../authors/turn-counts.ts'
import { TaskModules } from './task-modules.ts'
import { type RunEvents, TaskRuns } from './task-run.ts'
import type { ServedToThread, TaskNote, ThreadSetup } from './task-thread-ipc.ts'
import { PoolBoard } from './thread-board.ts'
import { threadCalls } from './thread-calls.ts'

const REPORT_DELAY_MS = 250

const mainThread = new Port<ServedToThread>(parentPort!)

/** Prepares the thread for author code. Call it once, before any is loaded. */
export function prepareThread(): void {
  // The original would end everything else in the thread.
  process.exit = (code) => {
    throw new Error(
      `the task called process.exit(${code ?? ''}); return a response or throw an error instead`,
    )
  }
  resolveAriesForAuthors()
  installCodeHooks()
  useLeanResponse()
  useLeanRequest()
}

export interface TaskThread {
  readonly modules: TaskModules
  readonly runs: TaskRuns
}

/** Call it once. From then on, what tasks print and throw is reported to the main thread. */
export function startTaskThread(
  { node, limits, board, expectsCalls = false }: ThreadSetup,
  events: RunEvents,
): TaskThread {
  const { loadLine, isObserved } = new PoolBoard(board)
  const calls = threadCalls(mainThread, expectsCalls)
  if (process.env[DEV] === '1') events = collectingAfterFirstRun(events)
  const runs = new TaskRuns(
    { node, calls, events, lines: loadLine, note, isObserved, count },
    limits,
  )
  reportLimitsTo((counted) => mainThread.tell('limit', counted))
  copyPrinted(
    () => {
      const run = runs.current
      return run === undefined ? {} : { task: run.task, requestId: run.requestId }
    },
    (lines) => mainThread.tell('printed', { lines }),
  )
  // The run that caused the error is known, so other tasks are not affected.
  for (const event of ['uncaughtException', 'unhandledRejection'] as const) {
    process.on(event, (thrown: unknown) => {
      const run = runs.current
      if (run === undefined) note({ message: messageOf(thrown) })
      else run.onUncaughtError(thrown)
    })
  }
  return { modules: new TaskModules((file) => mainThread.tell('loads', { file })), runs }
}

/** A deploy starts threads on every node. Those that get no request end within seconds, so a collection would be wasted. */
function collectingAfterFirstRun(events: RunEvents): RunEvents {
  let hasRun = false
  const over: RunEvents['over'] = (run, isFailed) => {
    if (!hasRun) collectAtRest()
    hasRun = true
    events.over(run, isFailed)
  }
  return { ...events, over }
}

const counts = new TurnCounts()
let reporting: NodeJS.Timeout | undefined

function count(run: CountedTurn): void {
  counts.add(run)
  reporting ??= setTimeout(reportTurns, REPORT_DELAY_MS).unref()
}

/** Sends what was counted. A thread calls it before it blocks to wait for work. */
export function reportTurns(): void {
  if (reporting === undefined) return
  clearTimeout(reporting)
  reporting = undefined
  mainThread.tell('turns', { tallies: counts.take() })
}

function note(note: TaskNote): void {
  mainThread.tell('note', note)
}

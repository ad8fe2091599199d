/** What both kinds of task threads share: modules, and finding the task that caused an error. */

import { parentPort } from 'node:worker_threads'
import { collectAtRest } from '../../base/garbage.ts'
import { Port } from '../../base/port.ts'
import { DEV } from '../../config/running.ts'
import { resolveAriesForAuthors } from '../../worker/author-import.ts'
import { useLeanResponse } from '../../worker/lean-response.ts'
import { useLeanRequest } from '../../worker/request.ts'
import { messageOf } from '../authors/author-errors.ts'
import { installCodeHooks } from '../authors/code-image.ts'
import { copyPrinted } from '../authors/printed.ts'
import type { ServerExchange } from '../http/server-exchange.ts'
import type { DeclaredTask, ServedToThread, TaskNote, ThreadSetup } from './messages.ts'
import type { TaskBody } from './task-body.ts'
import { TaskModules } from './task-modules.ts'
import { type RunEvents, TaskRuns } from './task-run.ts'
import { PoolBoard } from './thread-board.ts'
import { threadCalls } from './thread-calls.ts'

const mainThread = new Port<ServedToThread>(parentPort!)

/** Prepares the thread for author code. Call it once, before any is loaded. */
export function prepareThread(): void {
  if (process.env[DEV] === '1') collectAtRest()
  // The original would end everything else in the thread.
  process.exit = (code) => {
    throw new Error(`the task called process.exit(${code ?? ''})`)
  }
  resolveAriesForAuthors()
  installCodeHooks()
  useLeanResponse()
  useLeanRequest()
}

export class TaskThread {
  readonly modules = new TaskModules((file) => mainThread.tell('loads', { file }))
  readonly #runs: TaskRuns

  constructor({ node, limits, board }: ThreadSetup, events: RunEvents) {
    const pool = new PoolBoard(board)
    const lines = (): string => pool.loadLine()
    const calls = threadCalls(mainThread)
    this.#runs = new TaskRuns({ node, calls, events, lines, note }, limits)
    copyPrinted(
      () => {
        const run = this.#runs.current
        return run === undefined ? {} : { task: run.task, requestId: run.requestId }
      },
      (lines) => mainThread.tell('printed', { lines }),
    )
    // The run that caused the error is known, so other tasks are not affected.
    for (const event of ['uncaughtException', 'unhandledRejection'] as const) {
      process.on(event, (thrown: unknown) => this.#uncaughtError(thrown))
    }
  }

  run(http: ServerExchange, declared: DeclaredTask, body: TaskBody | undefined): void {
    const { loaded } = this.modules
    const task = loaded.get(declared.file) ?? this.modules.get(declared.file)
    this.#runs.run(http, declared, task, body)
  }

  #uncaughtError(thrown: unknown): void {
    const run = this.#runs.current
    if (run === undefined) note({ message: messageOf(thrown) })
    else run.onUncaughtError(thrown)
  }
}

function note(note: TaskNote): void {
  mainThread.tell('note', note)
}

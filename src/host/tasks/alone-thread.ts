/** Entry point of a piscina thread that runs one task at a time. */

import { takeRelayed } from './relay.ts'
import { bodyOf } from './task-body.ts'
import type { UnloadedError } from './task-modules.ts'
import type { RunUsage } from './task-profiles.ts'
import { prepareThread, reportTurns, startTaskThread, type TaskThread } from './task-thread.ts'
import type { ExclusiveCall, ThreadSetup } from './task-thread-ipc.ts'
import { RunHeartbeat } from './thread-board.ts'

const BEAT_MS = 50

prepareThread()

let thread: TaskThread | undefined
let ended: (() => void) | undefined
/** The modules that have run in this thread. */
const ran = new Set<string>()

function threadOf(setup: ThreadSetup): TaskThread {
  thread ??= startTaskThread(setup, { over: () => ended?.() })
  return thread
}

/** Resolves with what the run has used, when all of its work is done. */
export default async function run(call: ExclusiveCall): Promise<RunUsage> {
  const { setup, task, port, pulse, waitMs } = call
  const own = threadOf(setup)
  // Loads the module first, because loading must not count as CPU time of the task.
  await Promise.resolve(own.modules.get(task.file)).catch(() => undefined)
  const before = process.threadCpuUsage()
  const { nodeTiming } = performance
  const idleBeforeMs = nodeTiming.idleTime
  const isFirst = !ran.has(task.file)
  ran.add(task.file)
  const usage = (): RunUsage => {
    const { user, system } = process.threadCpuUsage(before)
    return { cpuMs: (user + system) / 1_000, waitedMs: nodeTiming.idleTime - idleBeforeMs, isFirst }
  }
  const progress = new RunHeartbeat(pulse)
  progress.beat({ cpuMs: 0, waitedMs: 0, isFirst })
  const beating = setInterval(() => progress.beat(usage()), BEAT_MS)
  await new Promise<void>((resolve) => {
    ended = resolve
    takeRelayed(port, (http) => {
      http.reportWait(waitMs)
      const body = http.head.hasBody ? bodyOf(http, setup.limits) : undefined
      own.runs.run(http, task, own.modules.get(task.file), body)
    })
  })
  clearInterval(beating)
  reportTurns()
  return usage()
}

/** Loads modules. Resolves with the error of the first that fails to load, if any. */
export async function check({
  setup,
  files,
}: {
  readonly setup: ThreadSetup
  readonly files: readonly string[]
}): Promise<string | undefined> {
  let failure: string | undefined
  for (const file of files) {
    try {
      await threadOf(setup).modules.get(file)
    } catch (error) {
      failure ??= (error as UnloadedError).message
    }
  }
  return failure
}

/**
 * Like `check`, for one of several calls. It keeps its thread until the others have theirs, or piscina would give them
 * the same one. `gate` has the number of calls without a thread, and then a flag that there is none.
 */
export async function load(
  call: Parameters<typeof check>[0] & { readonly gate: Int32Array<SharedArrayBuffer> },
): Promise<void> {
  const { gate } = call
  if (Atomics.sub(gate, 0, 1) === 1) {
    Atomics.store(gate, 1, 1)
    Atomics.notify(gate, 1)
  }
  await check(call)
  await Atomics.waitAsync(gate, 1, 0).value
}

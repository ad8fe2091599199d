/** Records whose code runs, in a file that outlives the process: some failures leave no other trace. */
import { createHook } from 'node:async_hooks'
import { writeSync } from 'node:fs'
import type { Clock, TimerHandle } from '../../../base/world.ts'
import { runningWorker } from './turn.ts'

/** False almost always. */
export let isRecording = false
let file: number | undefined
let last: string | undefined
let end: TimerHandle | undefined
const hook = createHook({ before: recordRunning })

/** Records for `forMs` into this file. Not for good: each switch of workers costs a system call. */
export function record(clock: Clock, into: number, forMs: number): void {
  file = into
  isRecording = true
  hook.enable()
  end?.cancel()
  end = clock.after(forMs, () => {
    hook.disable()
    recordRunning()
    file = undefined
    isRecording = false
  })
}

/** Called at the start of a turn while `isRecording`. The async hook covers the code that runs after an `await`. */
export function recordRunning(): void {
  if (file === undefined) return
  const running = runningWorker()
  if (running === last) return
  last = running
  try {
    writeSync(file, `${running ?? ''}\0`, 0)
  } catch {
    // The disk may be full. An error thrown in a hook would end the process.
  }
}

/** Reads the processes of the machine from `/proc/<pid>/stat` (proc(5)), which only Linux has. */
import { readFileSync } from 'node:fs'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { pageBytes } from '../base/resources.ts'
import { processIds, systemText } from '../base/system-files.ts'

/** `_SC_CLK_TCK`, which is the same for every Linux that Node runs on. */
const TICKS_PER_SECOND = 100
const PF_FORKNOEXEC = 0x40

export interface ProcessEntry {
  readonly pid: number
  readonly parent: number
  readonly group: number
  readonly session: number
  /** False if it has ended, and only its parent has not noticed. In a container without an init, that lasts for ever. */
  readonly isRunning: boolean
  /** A signal or a debugger has stopped it. */
  readonly isStopped: boolean
  /** It runs the program of its parent, as the worker of a server does. */
  readonly isFork: boolean
  /** When it began, in ticks since the boot. */
  readonly startTicks: number
  /** With those of the children that it has waited for. */
  readonly cpuSeconds: number
  readonly memoryBytes: number
}

let bytesOfPage: number | undefined

/** Undefined: there is no such process. */
export function processEntry(pid: number): ProcessEntry | undefined {
  const text = systemText(`/proc/${pid}/stat`)
  if (!text) return undefined
  // The name before these fields may contain spaces and parentheses.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  const field = (number: number): number => Number(fields[number - 3])
  bytesOfPage ??= pageBytes(auxiliary())
  return {
    pid,
    parent: field(4),
    group: field(5),
    session: field(6),
    // A process whose first thread has ended has the same state, but more threads.
    isRunning: fields[0] !== 'Z' || field(20) > 1,
    isStopped: fields[0] === 'T' || fields[0] === 't',
    isFork: (field(9) & PF_FORKNOEXEC) !== 0,
    startTicks: field(22),
    cpuSeconds: (field(14) + field(15) + field(16) + field(17)) / TICKS_PER_SECOND,
    memoryBytes: field(24) * bytesOfPage,
  }
}

/** Reads a file for each process of the machine. Empty outside Linux. */
export function runningProcesses(): ProcessEntry[] {
  return processIds()
    .flatMap((pid) => processEntry(pid) ?? [])
    .filter(({ isRunning }) => isRunning)
}

let search: Promise<ProcessEntry[]> | undefined

/** A search that begins after this call. A deploy ends many programs at once, and each search blocks for milliseconds. */
export function sharedSearch(): Promise<ProcessEntry[]> {
  search ??= nextTurn().then(() => {
    search = undefined
    return runningProcesses()
  })
  return search
}

function auxiliary(): Uint8Array {
  try {
    return readFileSync('/proc/self/auxv')
  } catch {
    return new Uint8Array()
  }
}

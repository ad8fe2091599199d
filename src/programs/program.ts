/** A running program with all that it starts: a copy of a command, a job, `push.before` or `push.check`. */
import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { closeSync } from 'node:fs'
import { Socket } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { spawnKilledFirst } from '../base/oom-killer.ts'
import { sendSignal, signalGroup } from '../base/signals.ts'
import { guardSessions } from './guard.ts'
import { lineEndsProblemIn } from './launch.ts'
import { listenersAmong } from './listeners.ts'
import { LowStart } from './low-start.ts'
import { openPipe } from './pipe.ts'
import { ProcessTree } from './process-tree.ts'
import { type ProcessEntry, sharedSearch } from './processes.ts'
import { recipientsAmong } from './recipients.ts'
import { Waiting } from './waiting.ts'

/** See `ProcessTree`. */
const MARK = 'ARIES_PROGRAM_ID'
const STREAMS = ['stdout', 'stderr'] as const
/** The last output may still be in its pipe, which other processes may keep open. */
const OUTPUT_MS = { afterExit: 100, afterEnd: 500 }
/** The threads of a program that uses fewer cores are not read. */
const IDLE_CPU = 0.008
const ERRORS_LENGTH_MAX = 2_000
/** No process can pass these on, or they undo such a signal. */
const FOR_ALL: ReadonlySet<string> = new Set(['SIGKILL', 'SIGSTOP', 'SIGCONT'])

export type StreamName = (typeof STREAMS)[number]

export interface ProgramStart {
  readonly argv: readonly string[]
  readonly cwd: string
  readonly env: Readonly<NodeJS.ProcessEnv>
  readonly hasInput?: boolean
  /** Processes that detach themselves with `setsid` outlive the program. */
  readonly sparesDaemons?: boolean
  /** When memory runs out, the kernel ends the program before the processes of Aries. */
  readonly isKilledFirst?: boolean
  readonly measuresWaiting?: boolean
  /** See `LowStart`. */
  readonly lowMs?: number
}

/** The program waits while its output is not read. */
export type OutputReader = (stream: StreamName, chunks: AsyncIterable<Buffer>) => Promise<void>

export interface ProgramExit {
  readonly exitCode: number | null
  readonly signal: NodeJS.Signals | null
  /** A cause that the output of the program does not name. */
  readonly cause: string | undefined
}

export interface ProgramStop {
  readonly signal: NodeJS.Signals
  /** After this time, all its processes are killed. */
  readonly timeoutMs: number
  readonly onTimeout?: () => void
  /** Where it listens, which tells a server from its wrappers. */
  readonly port?: number
}

export interface ProgramUsage {
  /** Cores in use. */
  readonly cpu: number
  /** The cores that it would use if it never waited for one. Absent: it is idle, or `measuresWaiting` is not set. */
  readonly wantedCpu?: number
  readonly memoryBytes: number
}

export class Program {
  readonly pid: number
  readonly input: Writable | undefined
  /** How its first process has ended. Others may still run. */
  readonly exited: Promise<ProgramExit>
  readonly lowStart: LowStart
  readonly #tree: ProcessTree
  readonly #outputs: readonly Readable[]
  readonly #isRead: Promise<unknown>
  #lastErrors = ''
  #ending: Promise<void> | undefined
  #state: 'running' | 'killed' | 'gone' = 'running'
  #measured = { atMs: performance.now(), cpuSeconds: 0 }
  readonly #measuresWaiting: boolean
  #waiting: Waiting | undefined

  /** Rejects if the system cannot start it. Call `end` and then `closeOutput` for each program that has started. */
  static async start(start: ProgramStart, read: OutputReader): Promise<Program> {
    const { argv, hasInput, sparesDaemons, isKilledFirst } = start
    const id = sparesDaemons ? undefined : randomUUID()
    const pipes = STREAMS.map(openPipe)
    const ends = pipes.map((pipe) => pipe && new Socket({ fd: pipe.read, writable: false }))
    const launch = (): ChildProcess =>
      spawn(argv[0]!, argv.slice(1), {
        cwd: start.cwd,
        env: { ...start.env, [MARK]: id },
        stdio: [hasInput ? 'pipe' : 'ignore', ...pipes.map((pipe) => pipe?.write ?? 'pipe')],
        detached: true,
      })
    try {
      const child = isKilledFirst ? spawnKilledFirst(launch) : launch()
      if (child.pid === undefined) throw (await once(child, 'error'))[0]
      const outputs = STREAMS.map((name, i) => ends[i] ?? child[name]!)
      return new Program(child, start, { mark: id && `${MARK}=${id}`, outputs }, read)
    } catch (error) {
      for (const end of ends) end?.destroy()
      throw error
    } finally {
      for (const pipe of pipes) if (pipe) closeSync(pipe.write)
    }
  }

  private constructor(
    child: ChildProcess,
    { cwd, measuresWaiting = false, lowMs = 0 }: ProgramStart,
    { mark, outputs }: { mark: string | undefined; outputs: Readable[] },
    read: OutputReader,
  ) {
    this.pid = child.pid!
    this.#measuresWaiting = measuresWaiting
    this.#tree = new ProcessTree(this.pid, mark)
    this.lowStart = new LowStart(this.pid, lowMs, () => this.#tree.find())
    guardSessions(this, this.#tree.sessions)
    // A program need not read its input.
    this.input = child.stdin?.on('error', () => {})
    this.#outputs = outputs
    this.#isRead = Promise.all(
      STREAMS.map((name, i) => read(name, this.#chunksOf(name, outputs[i]!))),
    )
    this.exited = once(child, 'exit').then(async ([exitCode, signal]) => {
      await Promise.race([this.#isRead, sleep(OUTPUT_MS.afterExit)])
      const cause = exitCode ? await lineEndsProblemIn(this.#lastErrors, cwd) : undefined
      return { exitCode, signal, cause }
    })
  }

  /** Its use since the last call, which also shows new sessions to the guard. Undefined: `all` has none of its processes. */
  measure(all: ProcessEntry[]): ProgramUsage | undefined {
    if (this.#state === 'gone') return undefined
    const processes = this.#tree.find(all)
    guardSessions(this, this.#tree.sessions)
    if (processes.length === 0) return undefined
    const sumOf = (figure: 'cpuSeconds' | 'memoryBytes'): number =>
      processes.reduce((sum, each) => sum + each[figure], 0)
    const before = this.#measured
    const now = { atMs: performance.now(), cpuSeconds: sumOf('cpuSeconds') }
    this.#measured = now
    const cpuMs = 1_000 * Math.max(0, now.cpuSeconds - before.cpuSeconds)
    const elapsedMs = now.atMs - before.atMs
    const usage = { cpu: cpuMs / elapsedMs, memoryBytes: sumOf('memoryBytes') }
    const isBusy = this.#measuresWaiting && usage.cpu >= IDLE_CPU
    this.#waiting = isBusy ? (this.#waiting ?? new Waiting()) : undefined
    if (!this.#waiting) return usage
    const pids = processes.map(({ pid }) => pid)
    return { ...usage, wantedCpu: usage.cpu * this.#waiting.stretch(pids, elapsedMs) }
  }

  /** Sends one signal, and does not wait for its effect. */
  signal(signal: NodeJS.Signals): void {
    if (this.#state === 'gone') return
    if (signal === 'SIGKILL') this.#state = 'killed'
    const processes = this.#tree.find()
    if (FOR_ALL.has(signal) || processes.length === 0) {
      this.#tree.signalAll(signal, processes)
      return
    }
    const { shells, programs } = recipientsAmong(processes)
    for (const pid of [...shells, ...programs]) sendSignal(pid, signal)
  }

  /** As when a terminal is closed, all its processes get SIGHUP. */
  hangUp(): void {
    if (this.#state !== 'gone') this.#tree.signalAll('SIGHUP')
  }

  /** Resolves when no process is left. Without `stop`, they are killed at once. Only the first call decides that. */
  end(stop?: ProgramStop): Promise<void> {
    this.#ending ??= this.#end(stop)
    return this.#ending
  }

  /** Resolves when the reader has all output. */
  async closeOutput(): Promise<void> {
    const late = setTimeout(() => {
      for (const output of this.#outputs) output.destroy()
    }, OUTPUT_MS.afterEnd)
    await this.#isRead
    clearTimeout(late)
  }

  async #end(stop: ProgramStop | undefined): Promise<void> {
    this.lowStart.end()
    if (!stop) this.#state = 'killed'
    const onTimeout = (): void => {
      stop?.onTimeout?.()
      this.signal('SIGKILL')
    }
    const late = stop && setTimeout(onTimeout, stop.timeoutMs)
    const ask = stop && (await this.#askerFor(stop))
    await this.#tree.untilGone((processes) => {
      guardSessions(this, this.#tree.sessions)
      if (this.#state === 'killed') this.#tree.signalAll('SIGKILL', processes)
      else ask?.(processes)
    })
    clearTimeout(late)
    this.#state = 'gone'
    guardSessions(this)
  }

  /** The returned function gives the signal to each process whose turn has come, and to none twice. */
  async #askerFor({ signal, port }: ProgramStop): Promise<(processes: ProcessEntry[]) => void> {
    const pids = this.#tree.find(await sharedSearch()).map(({ pid }) => pid)
    const listeners = port ? await listenersAmong(pids, port).catch(() => undefined) : undefined
    const signalled = new Set<number>()
    return (processes) => {
      if (processes.length === 0 && signalled.size === 0) {
        signalled.add(this.pid)
        signalGroup(this.pid, signal)
      }
      const { shells, programs } = recipientsAmong(processes, listeners, signalled)
      // If a shell ended now, so would the wrappers above it, which may carry the output of the program.
      for (const pid of shells) sendSignal(pid, 'SIGSTOP')
      for (const pid of programs) {
        signalled.add(pid)
        sendSignal(pid, signal)
        sendSignal(pid, 'SIGCONT')
      }
    }
  }

  async *#chunksOf(name: StreamName, from: Readable): AsyncGenerator<Buffer> {
    try {
      for await (const chunk of from as AsyncIterable<Buffer>) {
        if (name === 'stderr') {
          const text = this.#lastErrors + chunk.subarray(-ERRORS_LENGTH_MAX).toString()
          this.#lastErrors = text.slice(-ERRORS_LENGTH_MAX)
        }
        yield chunk
      }
    } catch {
      // The stream was closed on this side.
    }
  }
}

/** One run of a job, from its start until none of its processes is left and its output is written. */
import type { Outbox } from '../../../host/authors/printed.ts'
import { Program, type StreamName } from '../../../programs/program.ts'
import { CopyOutput } from './copy-output.ts'
import { STREAM } from './job-output.ts'
import { OutputLog } from './output-log.ts'
import type { JobEnd, JobEvents, JobStart } from './relay-ipc.ts'

interface JobProcessDeps {
  readonly events: JobEvents
  readonly outbox: Outbox
  /** See `ServedToRelay`. */
  readonly shown: (bytes: Uint8Array) => Promise<unknown>
}

export class JobProcess {
  /** Undefined until the program has started. */
  program: Program | undefined
  readonly log: OutputLog
  readonly #deps: JobProcessDeps
  readonly #job: JobStart
  /** Resolves with undefined if the program cannot be started. */
  readonly #started: Promise<Program | undefined>
  #isFenced = false
  /** The last output of a console waits for no client, because its pipe is about to be closed. */
  #hasEnded = false
  #stopWaiting: (() => void) | undefined

  constructor(deps: JobProcessDeps, job: JobStart) {
    const { events } = deps
    const { id } = job
    this.#deps = deps
    this.#job = job
    this.log = new OutputLog({ folder: job.folder, bytesMax: job.outputBytesMax })
    if (job.attached) this.log.read(0)
    const starting = Program.start(job, (stream, chunks) => this.#record(stream, chunks))
    this.#started = starting.catch(() => undefined)
    void starting
      .then((program) => {
        this.program = program
        events.started({ id, pid: program.pid })
        return this.#untilEnded(program)
      })
      .catch(({ message }: Error) => {
        return { exitCode: null, signal: null, why: `it could not be started: ${message}` }
      })
      .then((end) => events.gone({ id, end, isKnown: !this.#isFenced || end.signal !== 'SIGKILL' }))
  }

  async signal(signal: NodeJS.Signals): Promise<void> {
    const program = await this.#started
    program?.signal(signal)
  }

  async stop(): Promise<void> {
    const program = await this.#started
    // An interactive shell ignores SIGTERM, and `script` does not pass SIGHUP on.
    if (this.#job.isConsole) program?.hangUp()
    await program?.end({
      signal: this.#job.isConsole ? 'SIGHUP' : 'SIGTERM',
      timeoutMs: this.#job.graceMs,
    })
  }

  /** The lease of the node has ended. */
  fence(): void {
    if (!this.#job.needsLease || this.#isFenced) return
    this.#isFenced = true
    void this.signal('SIGKILL')
  }

  /** Without `bytes`: the end of the input. Resolves when the job has taken it, with whether more may be sent. */
  async input(bytes: Uint8Array | undefined): Promise<boolean> {
    const input = (await this.#started)?.input
    if (!input?.writable) return false
    return new Promise((resolve) => {
      if (bytes === undefined) input.end(() => resolve(false))
      else input.write(bytes, (error) => resolve(!error))
    })
  }

  async #untilEnded(program: Program): Promise<JobEnd> {
    const { exitCode, signal, cause } = await program.exited
    await program.end()
    this.log.finish()
    this.#hasEnded = true
    this.#stopWaiting?.()
    await program.closeOutput()
    await this.log.close().catch(() => undefined)
    const { failure } = this.log
    const why = failure ? `some of its output was lost: ${failure.message}` : cause
    return { exitCode, signal, ...(why !== undefined && { why }) }
  }

  async #record(stream: StreamName, chunks: AsyncIterable<Buffer>): Promise<void> {
    const { printsAs } = this.#job
    const kept = this.#kept(stream, chunks)
    if (printsAs) await new CopyOutput(this.#deps.outbox, printsAs).read(stream, kept)
    else for await (const _ of kept);
  }

  async *#kept(stream: StreamName, chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      if (this.#job.isConsole) await this.#show(chunk)
      else await this.log.write(stream === 'stdout' ? STREAM.out : STREAM.err, chunk)
      yield chunk
    }
  }

  #show(bytes: Uint8Array): Promise<unknown> {
    return new Promise((resolve) => {
      this.#deps.shown(bytes).then(resolve, resolve)
      this.#stopWaiting = () => resolve(undefined)
      if (this.#hasEnded) resolve(undefined)
    })
  }
}

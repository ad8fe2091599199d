/** One run of a job, from its start until none of its processes is left and its output is written. */
import { Program, type StreamName } from '../../../programs/program.ts'
import { STREAM } from './job-output.ts'
import { OutputLog } from './output-log.ts'
import type { JobEnd, JobEvents, JobStart } from './relay-ipc.ts'

export class JobProcess {
  /** Undefined until the program has started. */
  program: Program | undefined
  readonly log: OutputLog
  readonly #job: JobStart
  /** Resolves with undefined if the program cannot be started. */
  readonly #started: Promise<Program | undefined>
  #isFenced = false

  constructor(events: JobEvents, job: JobStart) {
    const { id } = job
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
    await program?.end({ signal: 'SIGTERM', timeoutMs: this.#job.graceMs })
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
    await program.closeOutput()
    await this.log.close().catch(() => undefined)
    const { failure } = this.log
    const why = failure ? `some of its output was lost: ${failure.message}` : cause
    return { exitCode, signal, ...(why !== undefined && { why }) }
  }

  async #record(stream: StreamName, chunks: AsyncIterable<Buffer>): Promise<void> {
    for await (const chunk of chunks)
      await this.log.write(stream === 'stdout' ? STREAM.out : STREAM.err, chunk)
  }
}

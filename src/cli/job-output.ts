/** Copies the output of a job to this terminal, stdout and stderr separately. */
import type { Writable } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError, type ErrorCode, toAriesError } from '../base/errors.ts'
import { OutputDecoder, type OutputFrame, STREAM } from '../node/commands/relay/job-output.ts'
import type { FollowMode } from '../node/jobs/jobs.ts'
import type { JobInfo } from '../wire/job.ts'
import type { AdminClient } from './admin/client.ts'
import { remark } from './terminal/output.ts'

const POLL_MS = 200
/** Time for which failed requests are retried. The job itself continues. */
const RETRY_MS = 60_000
const TEMPORARY_ERRORS: ReadonlySet<ErrorCode> = new Set([
  'ARIES_E_ADMIN_UNREACHABLE',
  'ARIES_E_NODE_UNREACHABLE',
  'ARIES_E_STORE',
])

type PrintFrame = (frame: OutputFrame) => Promise<void>

interface FollowOptions {
  readonly printFrame?: PrintFrame
  readonly tail?: number | undefined
  /** The job waits for this terminal instead of dropping output. */
  readonly whole?: boolean
  readonly onRunning?: (job: JobInfo) => void
  /** Output is missing, or may be. */
  readonly onLoss?: () => void
}

/** Prints the output until the job has ended. Resolves with its final state. */
export async function followJob(
  client: AdminClient,
  id: string,
  { tail, onRunning, onLoss, whole = false, printFrame = printText }: FollowOptions = {},
): Promise<JobInfo> {
  const printed = new Set<string>()
  const printOnce = (text: string): void => {
    if (!printed.has(text)) remark(text)
    printed.add(text)
  }
  const print: PrintFrame = (frame) => {
    if (frame.stream === STREAM.gap) onLoss?.()
    return printFrame(frame)
  }
  let decoder = new OutputDecoder()
  let runs = 0
  for (;;) {
    const job = await withRetries(() => client.call('job', { id }), printOnce)
    if (job.runs !== runs) {
      if (runs > 0) printOnce(`job ${id} was restarted on ${job.node}`)
      runs = job.runs
      decoder = new OutputDecoder()
      if (tail !== undefined) await printTail(client, id, decoder, tail, printFrame)
    }
    if (job.state === 'queued') printOnce(`job ${id} is queued`)
    else {
      if (job.state === 'running') onRunning?.(job)
      const isRunning = job.state === 'running'
      const follow = isRunning ? (whole ? 'whole' : 'true') : 'false'
      try {
        // A job that never started has no output.
        if (job.node !== null) await printOutput(client, id, decoder, follow, print)
      } catch (error) {
        const { message } = toAriesError(error)
        printOnce(`the output of job ${id} cannot be read${isRunning ? ' now' : ''}: ${message}`)
        if (!isRunning) onLoss?.()
      }
      if (!isRunning) return job
    }
    await sleep(POLL_MS)
  }
}

export async function printOutput(
  client: AdminClient,
  id: string,
  decoder: OutputDecoder,
  follow: FollowMode,
  printFrame: PrintFrame,
): Promise<void> {
  for await (const frame of framesOf(client, id, decoder, follow)) await printFrame(frame)
}

/** Prints the last lines of the existing output. `decoder` is then at the position of new output. */
export async function printTail(
  client: AdminClient,
  id: string,
  decoder: OutputDecoder,
  lines: number,
  printFrame: PrintFrame,
): Promise<void> {
  const frames: OutputFrame[] = []
  for await (const frame of framesOf(client, id, decoder, 'false')) frames.push(frame)
  for (const frame of lastLines(frames, lines)) await printFrame(frame)
}

/** The last `lines` lines of both streams together, in the order of their output. */
export function lastLines(frames: readonly OutputFrame[], lines: number): OutputFrame[] {
  const kept: OutputFrame[] = []
  let left = lines
  let isEnd = true
  for (const frame of frames.toReversed()) {
    if (frame.stream === STREAM.gap) break
    for (let at = frame.bytes.length - 1; at >= 0; at--) {
      if (frame.bytes[at] === 0x0a && !isEnd && --left === 0) {
        const rest = { ...frame, bytes: frame.bytes.subarray(at + 1) }
        return rest.bytes.length > 0 ? [rest, ...kept] : kept
      }
      isEnd = false
    }
    kept.unshift(frame)
  }
  return kept
}

async function* framesOf(
  client: AdminClient,
  id: string,
  decoder: OutputDecoder,
  follow: FollowMode,
): AsyncGenerator<OutputFrame> {
  // After an interruption, the current frame is sent again from its start.
  decoder.restart()
  const output = await client.stream('jobOutput', { id, from: decoder.at, follow })
  try {
    for await (const chunk of output) yield* decoder.push(chunk as Buffer)
  } catch (error) {
    const { message } = error as Error
    throw new AriesError(
      'ARIES_E_NODE_UNREACHABLE',
      `the connection was lost while the output of the job was being read: ${message}`,
      {
        cause: error,
      },
    )
  }
}

export function jsonPrinter(): PrintFrame {
  // A piece may end within a multi-byte character.
  const decoders = { [STREAM.out]: new StringDecoder(), [STREAM.err]: new StringDecoder() }
  return async ({ stream, bytes }) => {
    const line =
      stream === STREAM.gap
        ? { stream: 'gap', bytes: Number(bytes.readBigUInt64BE()) }
        : {
            stream: stream === STREAM.out ? 'stdout' : 'stderr',
            text: decoders[stream].write(bytes),
          }
    await write(process.stdout, Buffer.from(`${JSON.stringify(line)}\n`))
  }
}

export async function printText({ stream, bytes }: OutputFrame): Promise<void> {
  if (stream === STREAM.gap)
    remark(`… ${bytes.readBigUInt64BE()} bytes of output are no longer kept`)
  else await write(stream === STREAM.out ? process.stdout : process.stderr, bytes)
}

/** Resolves when the stream accepts more data, or when its reader is gone. */
function write(to: Writable, bytes: Buffer): Promise<void> {
  return new Promise((resolve) => {
    if (to.write(bytes, () => resolve())) resolve()
  })
}

/** Retries for a while, so that a restarting node or an unreachable store does not end the command. */
export async function withRetries<T>(
  ask: () => Promise<T>,
  printOnce: (text: string) => void,
): Promise<T> {
  const untilMs = performance.now() + RETRY_MS
  for (;;) {
    try {
      return await ask()
    } catch (thrown) {
      const error = toAriesError(thrown)
      if (!TEMPORARY_ERRORS.has(error.code) || performance.now() > untilMs) throw error
      printOnce(`waiting: ${error.message}`)
      await sleep(POLL_MS)
    }
  }
}

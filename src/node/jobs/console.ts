/**
 * The node's end of a console: a run on a pseudo-terminal, whose output goes to one client and nowhere else. The client
 * sends frames of the format of output: `out` has keys, and `err` the size of its window, which it repeats as a sign of life.
 */
import { execFile } from 'node:child_process'
import { PassThrough, type Readable } from 'node:stream'
import { shellWord } from '../../base/shell-word.ts'
import type { Clock, TimerHandle } from '../../base/world.ts'
import { programProblem } from '../../programs/launch.ts'
import { CONSOLE_BEAT_MS, CONSOLE_SILENCE_MS, type Terminal, windowOf } from '../../wire/runs.ts'
import {
  encodeOutput,
  FRAME_BYTES_MAX,
  OutputDecoder,
  STREAM,
} from '../commands/relay/job-output.ts'

/** The first line of the output, which `onTerminal` adds. */
const DEVICE = /^(\/dev\/pts\/\d+)\r?\n/

interface Launch {
  readonly argv: readonly string[]
  readonly cwd: string
  readonly env: NodeJS.ProcessEnv
}

/** Wraps a program in util-linux's `script`, because Node cannot open a pseudo-terminal. Undefined: the machine lacks it. */
export async function onTerminal(
  launch: Launch,
  { type, columns, rows }: Terminal,
): Promise<Launch | undefined> {
  if (process.platform !== 'linux' || (await programProblem(['script'], launch))) return undefined
  const { argv, cwd, env } = launch
  // `script` runs the line with `$SHELL`, and the user of a service has none that works.
  const line = `stty sane iutf8 cols ${columns} rows ${rows}; tty; exec ${argv.map(shellWord).join(' ')}`
  return {
    argv: ['script', '-qefc', line, '/dev/null'],
    cwd,
    env: { ...env, SHELL: '/bin/sh', TERM: type },
  }
}

interface ConsoleDeps {
  readonly clock: Clock
  readonly type: (keys: Uint8Array) => Promise<unknown>
  /** The client has gone, or has all output. */
  readonly onClosed: () => void
}

export class Console {
  readonly #deps: ConsoleDeps
  readonly #output = new PassThrough()
  /** The path of the pseudo-terminal. Undefined: there is none. */
  readonly #device = Promise.withResolvers<string | undefined>()
  /** The output until its first line has ended. */
  #head: Buffer | undefined
  #isRead = false
  #window = ''
  /** Counts beats and not time, so that a pause of this machine is no silence. */
  #silentBeats = 0
  #isTyping = false
  #timer: TimerHandle | undefined

  constructor(deps: ConsoleDeps, hasTerminal: boolean) {
    this.#deps = deps
    if (hasTerminal) this.#head = Buffer.alloc(0)
    else this.#device.resolve(undefined)
    this.#output
      .on('error', () => {})
      .once('close', () => {
        this.#timer?.cancel()
        this.#device.resolve(undefined)
        deps.onClosed()
      })
    this.#beat()
  }

  /** Undefined: another client has it. The console ends when the stream is destroyed. */
  takeOutput(): Readable | undefined {
    if (this.#isRead) return undefined
    this.#isRead = true
    return this.#output
  }

  /** Resolves when the client can take more. */
  async show(piece: Uint8Array): Promise<void> {
    let bytes = piece
    if (this.#head) {
      const head = Buffer.concat([this.#head, piece])
      this.#head = head.includes('\n') ? undefined : head
      if (this.#head) return
      const [line = '', device] = DEVICE.exec(head.toString('latin1')) ?? []
      this.#device.resolve(device)
      bytes = head.subarray(line.length)
    }
    const frames: Buffer[] = []
    for (let from = 0; from < bytes.length; from += FRAME_BYTES_MAX)
      frames.push(encodeOutput(STREAM.out, bytes.subarray(from, from + FRAME_BYTES_MAX)))
    if (!this.#output.writable) return
    const taken = Promise.withResolvers<unknown>()
    // A stream that is destroyed never calls back for the piece that it holds.
    this.#output.once('close', taken.resolve).write(Buffer.concat(frames), taken.resolve)
    await taken.promise
    this.#output.off('close', taken.resolve)
  }

  /** The program has ended. */
  end(): void {
    this.#output.end()
  }

  /** The console ends with its input. */
  async feed(pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const decoder = new OutputDecoder()
    try {
      const device = await this.#device.promise
      for await (const piece of pieces) {
        this.#isTyping = true
        for (const { stream, bytes } of decoder.push(piece)) {
          if (stream === STREAM.out) await this.#deps.type(bytes)
          else if (device) await this.#resize(device, bytes.toString())
        }
        this.#isTyping = false
        this.#silentBeats = 0
      }
    } finally {
      this.#output.destroy()
    }
  }

  async #resize(device: string, window: string): Promise<void> {
    // After its end, the device may belong to another console.
    if (window === this.#window || !this.#output.writable) return
    this.#window = window
    const [width, height] = window.split(' ')
    const { columns, rows } = windowOf(width, height)
    const args = ['-F', device, 'cols', `${columns}`, 'rows', `${rows}`]
    await new Promise((resolve) => execFile('stty', args, { timeout: CONSOLE_BEAT_MS }, resolve))
  }

  #beat(): void {
    this.#timer = this.#deps.clock.after(CONSOLE_BEAT_MS, () => {
      // Signs of life wait behind keys that the program does not read.
      if (!this.#isTyping && ++this.#silentBeats * CONSOLE_BEAT_MS > CONSOLE_SILENCE_MS) {
        this.#output.destroy()
        return
      }
      if (this.#output.writable && !this.#output.writableNeedDrain)
        this.#output.write(encodeOutput(STREAM.out, new Uint8Array()))
      this.#beat()
    })
  }
}

import { spawn } from 'node:child_process'
import { Backoff } from '../../base/backoff.ts'
import { signalGroup } from '../../base/signals.ts'
import { environmentForCode } from '../../config/environment.ts'
import type { VirtualAddress } from '../../config/virtual-addresses.ts'
import type { Attachment } from './attachment.ts'

/** The pause after a failed `take`, in which another front gets its turn. It grows until one succeeds. */
const PAUSES = { firstMs: 500, maxMs: 10_000, stableMs: Number.POSITIVE_INFINITY }
/** The end of the command's error output that the status shows. */
const OUTPUT_LENGTH_MAX = 300

interface ByCommandInit {
  readonly address: string
  readonly front: string
  readonly command: readonly string[]
  readonly timeoutMs: number
  /** That of the map. Each pushed release has another. */
  readonly folder: string
}

/** The last command of each address. They run one after the other, also when the map changes between them. */
const lastCommands = new Map<string, Promise<unknown>>()

/** An address that a command of the operator moves, by the API of a cloud. */
export class ByCommand implements Attachment {
  #init: ByCommandInit
  /** Whether it is known what an earlier process has left on this machine. */
  #isKnown = false
  /** `doubtful`: it was taken, and a repetition of that has failed. It may well still be here, so it is kept. */
  #state: 'away' | 'taking' | 'here' | 'doubtful' = 'away'
  /** A `take` says nothing about the state after a later release. */
  #releases = 0
  #failure: { readonly why: string; readonly untilMs: number } | undefined
  /** A failed `take` has to end the claim, also if the thread stalls for the whole pause. */
  #isFailureNew = false
  #pauses = new Backoff(PAUSES)
  #failedMs = Number.NEGATIVE_INFINITY

  constructor(init: ByCommandInit) {
    this.#init = init
  }

  get isUnconfirmed(): boolean {
    return this.#state === 'taking' || this.isInDoubt
  }

  get isInDoubt(): boolean {
    return this.#state === 'doubtful'
  }

  /** Long enough for the command of the next front to fail, too, so that a third one is tried. */
  hasFailedLately(nowMs: number): boolean {
    return nowMs - this.#failedMs < PAUSES.maxMs + this.#init.timeoutMs
  }

  setEntry({ command, timeoutMs }: VirtualAddress, folder: string): void {
    this.#init = { ...this.#init, command: command!, timeoutMs, folder }
  }

  check(_: unknown, nowMs: number): string | undefined {
    // That process may have crashed with the address. If not, the command may well fail.
    if (!this.#isKnown) void this.#run('release')
    this.#isKnown = true
    const failure = this.#failure
    if (failure === undefined) return undefined
    const isNew = this.#isFailureNew
    this.#isFailureNew = false
    if (!this.isInDoubt) return isNew || nowMs < failure.untilMs ? failure.why : undefined
    if (nowMs >= failure.untilMs) {
      this.#failure = { ...failure, untilMs: Number.POSITIVE_INFINITY }
      void this.take().catch(() => {})
    }
    return undefined
  }

  async take(): Promise<void> {
    if (this.#state === 'away') this.#state = 'taking'
    const releases = this.#releases
    const why = await this.#run('take')
    if (releases === this.#releases) {
      if (why === undefined) this.#state = 'here'
      else if (this.#state === 'here') this.#state = 'doubtful'
    }
    this.#isFailureNew = why !== undefined
    if (why !== undefined) {
      this.#failedMs = performance.now()
      this.#failure = { why, untilMs: this.#failedMs + this.#pauses.delayMs(0) }
      throw new Error(why)
    }
    this.#failure = undefined
    this.#failedMs = Number.NEGATIVE_INFINITY
    this.#pauses = new Backoff(PAUSES)
  }

  async release(): Promise<void> {
    this.#state = 'away'
    this.#releases++
    const why = await this.#run('release')
    if (why !== undefined) this.#failure ??= { why, untilMs: 0 }
  }

  /** Stays until the address was taken. */
  note(): string | undefined {
    return this.#failure?.why
  }

  inherit({ isUnconfirmed = false, isInDoubt = false } = {}): void {
    if (isInDoubt) this.#state = 'doubtful'
    else this.#state = isUnconfirmed ? 'taking' : 'here'
    this.#isKnown = true
  }

  async awaitCommands(): Promise<void> {
    await lastCommands.get(this.#init.address)
  }

  extend(): void {}

  probe(): void {}

  strangers(): [] {
    return []
  }

  close(): void {}

  /** Resolves with the reason if it fails. */
  #run(verb: 'take' | 'release'): Promise<string | undefined> {
    const run = async (): Promise<string | undefined> => {
      const why = await runCommand(verb, this.#init).catch(cannotStart)
      return why && `\`${this.#init.command[0]} ${verb}\` ${why}`
    }
    const ended = this.awaitCommands().then(run)
    lastCommands.set(this.#init.address, ended)
    return ended
  }
}

function cannotStart({ code }: NodeJS.ErrnoException): string {
  return `cannot be started (${code})`
}

async function runCommand(verb: string, init: ByCommandInit): Promise<string | undefined> {
  const { address, front, command, timeoutMs, folder } = init
  const [program, ...args] = command
  const { ARIES_CLUSTER_KEY: _, ...env } = environmentForCode()
  const child = spawn(program!, [...args, verb, address, front], {
    cwd: folder,
    env,
    stdio: ['ignore', 'ignore', 'pipe'],
    // A group of its own, so that the time limit also ends its children.
    detached: true,
  })
  let output = ''
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    output = (output + text).slice(-OUTPUT_LENGTH_MAX)
  })
  return new Promise((resolve) => {
    const end = (why: string | undefined): void => {
      clearTimeout(timer)
      child.stderr?.destroy()
      resolve(why && (output.trim() === '' ? why : `${why}: ${output.trim()}`))
    }
    const timer = setTimeout(() => {
      signalGroup(child.pid!, 'SIGKILL')
      end(`did not end within ${timeoutMs} ms`)
    }, timeoutMs)
    child.on('error', (error) => end(cannotStart(error)))
    // A program that it has started in the background may keep the output open.
    child.on('exit', (code) => code === 0 && end(undefined))
    child.on('close', (code, signal) =>
      end(code === 0 ? undefined : `ended with ${code ?? signal}`),
    )
  })
}

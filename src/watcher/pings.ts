/** Measures one link with the program `ping`. The other machine's kernel answers, so busy cores do not look like a bad link. */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { Link, PING_GAP_MS, UNMEASURED, type Verdict } from './link.ts'

/** With its headers, such a ping fills a packet of Ethernet. */
const LARGE_BYTES = 1_472
const SMALL_GAP_MS = 500
const ANSWER = /^\d+ bytes from .* icmp_seq=(\d+) .*time=([\d.]+) ms$/

export class Pings {
  readonly #link = new Link(performance.now())
  readonly #children: ChildProcess[]
  #failure: string | undefined

  constructor(host: string) {
    this.#children = [
      this.#start(host, PING_GAP_MS, LARGE_BYTES, (sequence, roundTripMs) =>
        this.#link.onAnswer(sequence, roundTripMs, performance.now()),
      ),
      this.#start(host, SMALL_GAP_MS, 56, () => this.#link.onSmallAnswer(performance.now())),
    ]
  }

  /** Why the measurement has ended, if it has. */
  get failure(): string | undefined {
    return this.#failure
  }

  verdict(reportAgeMs: number): Verdict {
    if (this.#failure !== undefined) return UNMEASURED
    return this.#link.verdict(performance.now(), reportAgeMs)
  }

  stop(): void {
    for (const child of this.#children) child.kill('SIGKILL')
  }

  #start(
    host: string,
    gapMs: number,
    bytes: number,
    onAnswer: (sequence: number, roundTripMs: number) => void,
  ): ChildProcess {
    // With `-O`, ping prints during a silence, too, and so it ends at the closed pipe of a watcher that was killed.
    const args = ['-nO', '-i', `${gapMs / 1_000}`, '-s', `${bytes}`, '--', host]
    const env = { PATH: process.env['PATH'], LC_ALL: 'C' }
    const child = spawn('ping', args, { env, stdio: ['ignore', 'pipe', 'pipe'] })
    let complaint = 'ping has ended'
    createInterface({ input: child.stdout }).on('line', (line) => {
      const [, sequence, roundTripMs] = ANSWER.exec(line) ?? []
      if (sequence !== undefined) onAnswer(Number(sequence), Number(roundTripMs))
    })
    createInterface({ input: child.stderr }).on('line', (line) => {
      complaint = line
    })
    child.on('error', ({ message }) => {
      this.#failure ??= `ping cannot be started (${message}); install iputils-ping`
    })
    child.on('close', () => {
      this.#failure ??= complaint
    })
    return child
  }
}

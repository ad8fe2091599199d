/** Calls between machines. As over TCP, a cut link delays a request or its response until the caller gives up. */
import { AriesError } from '../../../src/base/errors.ts'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random } from '../../../src/base/world.ts'
import { currentProcess, type VirtualProcess } from '../runtime/process.ts'

const RESEND_MS = 700
const CONNECT_MS = 15_000

export class Network {
  /** The share of messages that take seconds. */
  lateShare = 0
  readonly #clock: VirtualClock
  readonly #random: Random
  readonly #listening = new Map<string, VirtualProcess>()
  /** Since when each link is cut. */
  readonly #cutMs = new Map<string, number>()
  readonly #open = new Map<VirtualProcess, Set<() => void>>()

  constructor(clock: VirtualClock, random: Random) {
    this.#clock = clock
    this.#random = random
  }

  listen(process: VirtualProcess): void {
    const resets = new Set<() => void>()
    this.#listening.set(process.machine, process)
    this.#open.set(process, resets)
    process.onDeath(() => {
      for (const reset of resets) reset()
    })
  }

  cut(a: string, b: string): void {
    if (this.cutSinceMs(a, b) === undefined) this.#cutMs.set(linkOf(a, b), this.#clock.nowMs())
  }

  mend(a: string, b: string): void {
    this.#cutMs.delete(linkOf(a, b))
  }

  mendAll(): void {
    this.#cutMs.clear()
    this.lateShare = 0
  }

  cutSinceMs(a: string, b: string): number | undefined {
    return this.#cutMs.get(linkOf(a, b))
  }

  /** Runs `work` in the process that listens on the machine `to`. Values travel as JSON. */
  call<T>(to: string, work: () => T | Promise<T>, timeoutMs = 0): Promise<T> {
    const caller = currentProcess()!
    const from = caller.machine
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const fail = (why: string): void =>
      reject(new AriesError('ARIES_E_ADMIN_UNREACHABLE', `${to}: ${why}`))
    const timers = [setTimeout(() => fail('no connection'), CONNECT_MS)]
    if (timeoutMs > 0) timers.push(setTimeout(() => fail('no response'), timeoutMs))
    const giveUpMs = this.#clock.nowMs() + Math.min(CONNECT_MS, timeoutMs || CONNECT_MS)
    const reply = (end: () => void): void => this.#send(to, from, () => caller.run(end))
    const arrive = (): void => {
      clearTimeout(timers[0])
      const process = this.#listening.get(to)
      if (!process || process.dead) {
        reply(() => fail('the connection was refused'))
        return
      }
      const resets = this.#open.get(process)!
      const reset = (): void => reply(() => fail('the connection was reset'))
      resets.add(reset)
      process.run(() => {
        void (async () => JSON.stringify(await work()))()
          .then(
            (text) => reply(() => resolve(text && JSON.parse(text))),
            (error: unknown) => reply(() => reject(error)),
          )
          .finally(() => resets.delete(reset))
      })
    }
    this.#send(from, to, arrive, giveUpMs)
    return promise.finally(() => timers.forEach(clearTimeout))
  }

  #send(from: string, to: string, arrive: () => void, giveUpMs = Number.POSITIVE_INFINITY): void {
    const random = this.#random
    const attempt = (): void => {
      if (this.cutSinceMs(from, to) === undefined) arrive()
      else if (this.#clock.nowMs() < giveUpMs) this.#clock.after(RESEND_MS, attempt)
    }
    const isLate = from !== to && random.next() < this.lateShare
    this.#clock.after(1 + random.next() * (isLate ? 4_000 : 10), attempt)
  }
}

function linkOf(a: string, b: string): string {
  return a < b ? `${a} ${b}` : `${b} ${a}`
}

/** `aries watch-postgres`: connects the pings, the test writes and the monitor to the plan. */
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError } from '../base/errors.ts'
import { createLogger } from '../base/log.ts'
import type { Verdict } from './link.ts'
import { type KnownServer, Monitor } from './monitor.ts'
import { Pings } from './pings.ts'
import { planOf } from './plan.ts'
import { WriteTest } from './write-test.ts'

const ROUND_MS = 100
/** `ping` is started again, and a hold is prolonged, once in so many rounds. */
const SLOW_ROUNDS = 20

/** Runs until a signal. The monitor has all that must last, so the watcher may end at any moment. */
export async function watchPostgres(): Promise<number> {
  const watcher = new Watcher()
  const stop = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stop.abort())
  try {
    for (let round = 0; !stop.signal.aborted; round++) {
      await watcher.round(round % SLOW_ROUNDS === 0)
      await sleep(ROUND_MS)
    }
    return 0
  } finally {
    watcher.stop()
  }
}

class Watcher {
  readonly #log = createLogger({ role: 'watcher', id: 'postgres' })
  readonly #monitor = new Monitor()
  /** By host. */
  readonly #pings = new Map<string, Pings>()
  #test: { readonly address: string; readonly writes: WriteTest } | undefined
  /** What the log has said last about each subject. */
  readonly #said = new Map<string, string>()

  async round(isSlowRound: boolean): Promise<void> {
    try {
      await this.#act(await this.#monitor.servers(), isSlowRound)
    } catch (error) {
      if (error instanceof AriesError) throw error
      this.#say('monitor', 'warn', `the monitor fails: ${(error as Error).message}`)
    }
  }

  stop(): void {
    for (const pings of this.#pings.values()) pings.stop()
    this.#test?.writes.stop()
  }

  async #act(known: readonly KnownServer[], isSlowRound: boolean): Promise<void> {
    if (known.length === 0)
      this.#say('monitor', 'warn', 'the monitor does not have two data servers')
    else this.#say('monitor', 'info', `watching ${known.map(titleOf).join(' and ')}`)
    this.#followHosts(known, isSlowRound)
    const servers = known.map((server) => ({ ...server, link: this.#judge(server) }))
    const writes = this.#followPrimary(known.find(({ role }) => role === 'primary'))
    const { testsWrites, takeOut, keepOut, proven } = planOf(servers, writes?.waitedMs ?? 0)
    writes?.next(testsWrites)
    if (takeOut && (await this.#monitor.takeOut(takeOut))) {
      this.#log.warn(
        `the ${takeOut.role} ${titleOf(takeOut)} is taken out, because its link makes writes late`,
      )
    }
    for (const server of isSlowRound ? keepOut : []) await this.#monitor.keepOut(server)
    for (const server of proven) await this.#monitor.noteProven(server)
  }

  #followHosts(known: readonly KnownServer[], restartsFailed: boolean): void {
    for (const [host, pings] of this.#pings) {
      const isKnown = known.some((server) => server.host === host)
      if (isKnown && !(restartsFailed && pings.failure !== undefined)) continue
      pings.stop()
      this.#pings.delete(host)
    }
    for (const { host } of known) if (!this.#pings.has(host)) this.#pings.set(host, new Pings(host))
  }

  #judge(server: KnownServer): Verdict {
    const pings = this.#pings.get(server.host)!
    const link = pings.verdict(server.reportAgeMs)
    const say = (level: 'info' | 'warn', words: string): void =>
      this.#say(`link ${server.id}`, level, `the link to ${titleOf(server)} ${words}`)
    if (pings.failure !== undefined) say('warn', `cannot be measured: ${pings.failure}`)
    else if (link.isBlocked) say('warn', 'cannot be measured: a firewall drops pings')
    else if (link.isGood) say('info', 'is good')
    else if (link.isBad)
      say('warn', server.isProven ? 'is bad' : 'is not judged: it was never good')
    return link
  }

  #followPrimary(primary: KnownServer | undefined): WriteTest | undefined {
    const address = primary && `${primary.host}:${primary.port}`
    if (this.#test?.address !== address) {
      this.#test?.writes.stop()
      this.#test = primary && {
        address: address!,
        writes: new WriteTest(primary.host, primary.port),
      }
    }
    const failure = this.#test?.writes.failure
    if (failure !== undefined)
      this.#say('test', 'warn', `writes at ${address} cannot be tested: ${failure}`)
    else this.#said.delete('test')
    return this.#test?.writes
  }

  /** Logs only changes. */
  #say(subject: string, level: 'info' | 'warn', message: string): void {
    if (this.#said.get(subject) !== message) this.#log[level](message)
    this.#said.set(subject, message)
  }
}

function titleOf({ name, host }: KnownServer): string {
  return `${name} (${host})`
}

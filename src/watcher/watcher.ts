/** `aries watch-postgres`: connects the pings, the tests of the servers and the monitor to the plan. */
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError } from '../base/errors.ts'
import { createLogger } from '../base/log.ts'
import type { Verdict } from './link.ts'
import { type KnownServer, Monitor } from './monitor.ts'
import { Pings } from './pings.ts'
import { planOf, type Server } from './plan.ts'
import { ServerTest } from './server-test.ts'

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

/** What measures one data server. */
interface Gauges {
  pings: Pings
  readonly test: ServerTest
}

class Watcher {
  readonly #log = createLogger({ role: 'watcher', id: 'postgres' })
  readonly #monitor = new Monitor()
  /** By the address of the server. */
  readonly #gauges = new Map<string, Gauges>()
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
    this.#keepOnly([])
  }

  async #act(known: readonly KnownServer[], isSlowRound: boolean): Promise<void> {
    if (known.length > 0)
      this.#say('monitor', 'info', `watching ${known.map(titleOf).join(' and ')}`)
    else this.#say('monitor', 'warn', 'the monitor does not have two data servers')
    this.#keepOnly(known.map(addressOf))
    const servers = known.map((server) => this.#measure(server, isSlowRound))
    const { testsWrites, takeOut, keepOut, proven, excused } = planOf(servers)
    for (const { test } of this.#gauges.values()) test.next(testsWrites)
    if (takeOut && (await this.#monitor.takeOut(takeOut))) {
      this.#log.warn(
        `the ${takeOut.role} ${titleOf(takeOut)} is taken out, because its link makes writes late`,
      )
    }
    for (const server of isSlowRound ? keepOut : []) await this.#monitor.keepOut(server)
    for (const server of excused) await this.#monitor.excuse(server)
    for (const server of proven) await this.#monitor.noteProven(server)
  }

  #keepOnly(addresses: readonly string[]): void {
    for (const [address, { pings, test }] of this.#gauges) {
      if (addresses.includes(address)) continue
      pings.stop()
      test.stop()
      this.#gauges.delete(address)
    }
  }

  #measure(server: KnownServer, restartsPings: boolean): KnownServer & Server {
    const { host, port, reportAgeMs } = server
    const gauges = this.#gauges.getOrInsertComputed(addressOf(server), () => ({
      pings: new Pings(host),
      test: new ServerTest(host, port),
    }))
    if (restartsPings && gauges.pings.failure !== undefined) {
      gauges.pings.stop()
      gauges.pings = new Pings(host)
    }
    const link = gauges.pings.verdict(reportAgeMs)
    this.#report(server, link, gauges)
    return { ...server, link, test: gauges.test.result }
  }

  #report(server: KnownServer, link: Verdict, { pings, test }: Gauges): void {
    const say = (level: 'info' | 'warn', words: string): void =>
      this.#say(`link ${server.id}`, level, `the link to ${titleOf(server)} ${words}`)
    if (pings.failure !== undefined) say('warn', `cannot be measured: ${pings.failure}`)
    else if (link.isBlocked) say('warn', 'cannot be measured: a firewall drops pings')
    else if (link.isGood) say('info', 'is good')
    else if (link.isBad)
      say('warn', server.isProven ? 'is bad' : 'is not judged: it was never good')
    const subject = `test ${server.id}`
    if (test.failure === undefined) this.#said.delete(subject)
    else if (server.role !== null)
      this.#say(
        subject,
        'warn',
        `the ${server.role} ${server.name} cannot be tested: ${test.failure}`,
      )
  }

  /** Logs only changes. */
  #say(subject: string, level: 'info' | 'warn', message: string): void {
    if (this.#said.get(subject) !== message) this.#log[level](message)
    this.#said.set(subject, message)
  }
}

function addressOf({ host, port }: KnownServer): string {
  return `${host} ${port}`
}

function titleOf({ name, host }: KnownServer): string {
  return `${name} (${host})`
}

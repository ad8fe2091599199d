/** The clients of the programs that get requests. They are those of undici, which repeats only what HTTP/2 has refused unread. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { Agent, request } from 'undici'
import { tlsFile } from '../../test/helpers/tls.ts'
import { ADDRESS } from './files.ts'
import { type Meter, PATIENCE_MS } from './meter.ts'
import { ALARM_MS } from './project.ts'
import type { Upstream } from './upstream.ts'

const secureContext = createSecureContext({ ca: readFileSync(tlsFile('ca.pem')) })
export const TLS = { secureContext, servername: 'shop.example' }
const ACCOUNTS = 23
const OBJECTS = 11
const TOKENS = 40
const AUDITORS = 8
/** As in browsers, and less than the front allows. With undici's 4 s, each short delay would cost new handshakes. */
const IDLE_MS = 60_000

export interface Program {
  /** Does the piece of work with this number. */
  work(n: number): Promise<void>
  /** Resolves with the acknowledged writes that are lost, and the writes that are doubled. */
  audit?(): Promise<string[]>
  /** Resolves when it has long answers of all ages again, after its start or a failure. */
  awaitFullLoad?(): Promise<void>
  stop(): unknown
}

/** One in nine is too large for one packet. */
export const paddingOf = (n: number): string => (n % 9 === 0 ? 'x'.repeat(4_000) : '')

export function expectRight(answer: string): void {
  if (answer !== 'right') throw new Error(`the answer is "${answer.slice(0, 200)}"`)
}

class Http {
  readonly #agent: Agent

  constructor(allowH2 = false) {
    const times = { bodyTimeout: PATIENCE_MS, keepAliveTimeout: IDLE_MS }
    this.#agent = new Agent({ connect: TLS, allowH2, ...times })
  }

  async open(path: string, body?: string) {
    const response = await request(`https://${ADDRESS}${path}`, {
      dispatcher: this.#agent,
      // The drain of a virtual IP holds the next request of a slow client for up to 28 s.
      headersTimeout: 2 * PATIENCE_MS,
      headers: { host: TLS.servername, 'content-type': 'text/plain' },
      ...(body !== undefined && { method: 'POST', body }),
    })
    if (response.statusCode === 200) return response.body
    const text = (await response.body.text()).slice(0, 200)
    throw new Error(`${path} gets ${response.statusCode}: ${text.trim()}`)
  }

  async text(path: string, body?: string): Promise<string> {
    return (await this.open(path, body)).text()
  }

  stop = (): Promise<void> => this.#agent.destroy()
}

/** Every second request is a POST. */
export function stateless(path: string, meter: Meter): Program {
  const http = new Http()
  const ask = (n: number) =>
    http.text(`${path}?key=${n}`, n % 2 === 0 ? `${n} ${paddingOf(n)}` : undefined)
  return {
    work: (n) => meter.measure([0], async () => expectRight(await ask(n))),
    stop: http.stop,
  }
}

/** A visit loads the page and its script over HTTP/2, and runs the script. */
export function site(meter: Meter): Program {
  const http = new Http(true)
  const visit = async (n: number): Promise<void> => {
    const [, script] = /src="(.*?)"/.exec(await http.text('/site/'))!
    const url = `data:text/javascript,${encodeURIComponent(await http.text(script!))}`
    const { answer } = (await import(url)) as { answer: (key: number) => string }
    expectRight(answer(n))
  }
  return { work: (n) => meter.measure([0], () => visit(n)), stop: http.stop }
}

/** Remembers each write, so that the audit can look for it. A GET of a path lists how often each of its writes was applied. */
class Writer {
  readonly http = new Http()
  /** For each path and write, whether the write was acknowledged. */
  readonly #writes = new Map<string, Map<string, boolean>>()

  async write(path: string, n: number): Promise<void> {
    const writes = this.#writes.get(path) ?? new Map<string, boolean>()
    this.#writes.set(path, writes.set(`${n}`, false))
    const answer = await this.http.text(path, `${n} ${paddingOf(n)}`)
    writes.set(`${n}`, true)
    expectRight(answer)
  }

  audit = async (): Promise<string[]> => {
    const faults: string[] = []
    const paths = this.#writes.entries()
    const auditor = async (): Promise<void> => {
      for (const [path, writes] of paths) {
        const counts = new Map(JSON.parse(await this.http.text(path)) as [string, number][])
        for (const [write, isAcknowledged] of writes) {
          const count = counts.get(write) ?? 0
          if (count > 1) faults.push(`write ${write} to ${path} is doubled`)
          if (count === 0 && isAcknowledged) faults.push(`write ${write} to ${path} is lost`)
        }
      }
    }
    await Promise.all(Array.from({ length: AUDITORS }, auditor))
    return faults
  }
}

function writesTo(pathOf: (n: number) => string, meter: Meter): Program {
  const writer = new Writer()
  const work = (n: number) => meter.measure([0], () => writer.write(pathOf(n), n))
  return { work, audit: writer.audit, stop: writer.http.stop }
}

export const accounts = (meter: Meter): Program =>
  writesTo((n) => `/account/${n % ACCOUNTS}`, meter)
export const orders = (meter: Meter): Program => writesTo((n) => `/order/${n}`, meter)

/** The work ends when the alarm has called the webhook. */
export function reminders(meter: Meter, { calls }: Upstream): Program {
  const writer = new Writer()
  const remind = async (n: number): Promise<void> => {
    const signal = AbortSignal.timeout(PATIENCE_MS)
    let awaited = 'response'
    const reminded = once(calls, `/reminded/${n}`, { signal }).catch(() => {
      throw new Error(`the ${awaited} of /reminders/${n % OBJECTS} does not come`)
    })
    const written = writer.write(`/reminders/${n % OBJECTS}`, n).then(() => {
      awaited = 'alarm'
    })
    await Promise.all([written, reminded])
  }
  const work = (n: number) => meter.measure([ALARM_MS], () => remind(n))
  return { work, audit: writer.audit, stop: writer.http.stop }
}

/** Each answer has a token for each second. */
export function streams(meter: Meter): Program {
  const http = new Http()
  const dueMs = Array.from({ length: TOKENS }, (_, token) => token * 1_000)
  const read = async (n: number, arrived: () => void): Promise<void> => {
    let [count, rest] = [0, '']
    const path = `/tokens?key=${n}&count=${TOKENS}&beganMs=${Date.now()}`
    for await (const part of await http.open(path, '')) {
      const events = `${rest}${part}`.split('\n\n')
      rest = events.pop()!
      for (const event of events) {
        expectRight(event.slice('data: '.length))
        count++
        arrived()
      }
    }
    if (count < TOKENS) throw new Error(`the answer ends after ${count} tokens`)
  }
  let emptiedMs = performance.now()
  const readOrNote = (n: number, arrived: () => void): Promise<void> =>
    read(n, arrived).catch((error: unknown) => {
      emptiedMs = performance.now()
      throw error
    })
  return {
    work: (n) => meter.measure(dueMs, (arrived) => readOrNote(n, arrived)),
    awaitFullLoad: () => sleep(Math.max(0, emptiedMs + TOKENS * 1_000 - performance.now())),
    stop: http.stop,
  }
}

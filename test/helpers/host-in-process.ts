/** A host in the test's own process, on a real store whose answers the test can spoil. */

import { globSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Test } from 'tap'
import { formatWorkerId, type WorkerId } from '../../src/base/identity.ts'
import { NO_TOKENS } from '../../src/base/keys.ts'
import { createLogger } from '../../src/base/log.ts'
import { type Message, Port } from '../../src/base/port.ts'
import { VERSION } from '../../src/base/version.ts'
import { realWorld } from '../../src/base/world.ts'
import { resolveClasses } from '../../src/config/schema/classes.ts'
import { configSchema } from '../../src/config/schema.ts'
import type { HostSetup } from '../../src/host/control/child-ipc.ts'
import { controlLoopPort, type ServedToHost } from '../../src/host/control/control-loop.ts'
import { Host } from '../../src/host/host.ts'
import { StoreAway } from '../../src/store/common.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import type { CommitRecord, CommitResult, Store } from '../../src/store/store.ts'
import { HEADER, type HostAddress } from '../../src/wire/headers.ts'
import type { MoveReport } from '../../src/wire/rpc.ts'
import { log } from './log.ts'
import { withMethods } from './store.ts'

const defaults = configSchema.parse({
  listeners: [{ http: '127.0.0.1:1' }],
  routes: [{ path: '/', task: 'x' }],
})

const FILES = ['../../workers/counter.ts', '../host/fixtures/*.ts']
const CLASSES = new Map(
  globSync(FILES.map((files) => join(import.meta.dirname, files))).map((path) => [
    basename(path, '.ts'),
    path,
  ]),
)

export interface Answer {
  readonly status: number
  readonly headers: Headers
  readonly body: string
  /** Code of an error. */
  readonly code: string | undefined
}

/**
 * What becomes of commits: passed on, applied but answered with an error, not even sent, or sent
 * twice, the second time in vain. `stopped`: not sent, and the error says so.
 */
export type Spoil = 'nothing' | 'answers' | 'everything' | 'twice' | 'stopped'

/** Of a host process of that node. */
export function setupOf(node: string, incarnation: number): HostSetup {
  return {
    node,
    bind: '127.0.0.1',
    incarnation,
    host: 1,
    store: '',
    tokens: NO_TOKENS,
    classes: [...resolveClasses(CLASSES, defaults.host, {})],
    limits: defaults.host,
    pool: defaults.pool,
    calls: { ...defaults.calls, answerBytesMax: defaults.host.bodyBytesMax },
    move: defaults.move,
    finishTimeoutMs: defaults.finishTimeoutMs,
    logLevel: 'silent',
    version: VERSION,
  }
}

export class SpoiledHost {
  readonly node: string
  readonly store: Store
  readonly sent: (Message & { readonly id?: WorkerId })[] = []
  /** The lines that it has logged as errors. */
  readonly errors: string[] = []
  readonly host: Host
  /** The control loop's end of the channel. */
  readonly ipc: Port<Host['methods']>
  spoil: Spoil = 'nothing'
  /** Records that reached the store. */
  records = 0
  /** While set, commits wait for it before they are done. */
  hold: Promise<void> | undefined
  /** Added to the clock of the host. */
  aheadMs = 0
  /** Where its clock stands still, if it does; timers run all the same. */
  standsMs: number | undefined
  port = 0
  #wallAheadMs = 0
  readonly #timers = new Set<{ readonly ms: number; readonly ring: () => void }>()

  private constructor(node: string, incarnation: number, store: Store) {
    this.node = node
    this.store = store
    const clock = {
      ...realWorld.clock,
      nowMs: () => (this.standsMs ?? realWorld.clock.nowMs()) + this.aheadMs,
      wallMs: () => realWorld.clock.wallMs() + this.aheadMs + this.#wallAheadMs,
      after: (ms: number, run: () => void) => {
        const cancel = (): void => {
          this.#timers.delete(timer)
          real.cancel()
        }
        const ring = (): void => {
          cancel()
          run()
        }
        const timer = { ms, ring }
        const real = realWorld.clock.after(ms, ring)
        this.#timers.add(timer)
        return { cancel }
      },
    }
    const postMessage = (message: object): void => {
      this.sent.push(message as Message)
      this.ipc.receive(message)
    }
    const controlLoop = controlLoopPort<ServedToHost>({ postMessage }, clock)
    this.ipc = new Port({ postMessage: controlLoop.receive })
    this.ipc.serve<Pick<ServedToHost, 'ready'>>({
      ready: ({ port }) => {
        this.port = port
      },
    })
    const write = (line: string): void => void this.errors.push(line)
    const errorLog = createLogger({ role: 'host', id: node }, 'error', { write })
    this.host = new Host(
      { store: this.#spoiled(), clock, log: errorLog, controlLoop },
      // No move is given up because the machine is slow.
      { ...setupOf(node, incarnation), move: { ...defaults.move, fenceTimeoutMs: 60_000 } },
    )
  }

  /** On a SQLite store of its own; both end with the test. `restartMs`: see `Store`. */
  static async start(t: Test, restartMs?: number): Promise<SpoiledHost> {
    const store = await openStore({ log }, `sqlite:${join(t.testdir(), 'aries.db')}`)
    Object.assign(store, { restartMs })
    const host = new SpoiledHost('n1', await store.register('n1', 600_000), store)
    t.teardown(async () => {
      await host.host.stop()
      await store.close()
    })
    await host.host.start()
    return host
  }

  /** Claims the worker from that epoch and opens it. */
  async open(id: WorkerId, fromEpoch = 0): Promise<void> {
    const incarnation = (await this.store.nodes()).find((n) => n.id === this.node)!.incarnation
    const claim = {
      id,
      fromEpoch,
      node: this.node,
      incarnation,
      host: 1,
      mode: 'takeover',
    } as const
    const result = await this.store.claim(claim)
    if (!result.ok) throw new Error(result.reason)
    await this.ipc.call('open', { id, epoch: result.epoch })
  }

  /** Holds all commits, until the result is called. */
  holdCommits(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.hold = promise
    return () => {
      this.hold = undefined
      resolve()
    }
  }

  /** Whether a timer was set for so long. */
  waits(ms: number): boolean {
    return [...this.#timers].some((timer) => timer.ms === ms)
  }

  /** Runs the timers that were set for so long now, at once. Returns how many there were. */
  ring(ms: number): number {
    const timers = [...this.#timers].filter((timer) => timer.ms === ms)
    for (const { ring } of timers) ring()
    return timers.length
  }

  /** Moves the wall clock on, and runs the timers of more than half an hour: those of alarms. */
  passTime(ms: number): void {
    this.#wallAheadMs += ms
    for (const { ring } of [...this.#timers].filter((timer) => timer.ms > 1_800_000)) ring()
  }

  /** Lets 2.5 s pass in which the commit that is held gets no answer. */
  passSilence(): void {
    for (let passedMs = 0; passedMs < 2_500; passedMs += 250) {
      this.aheadMs += 250
      this.ring(250)
    }
  }

  move(id: WorkerId, to: HostAddress, awaitsTurn = false): Promise<MoveReport> {
    return this.ipc.call('move', { id, to, awaitsTurn }) as Promise<MoveReport>
  }

  /** Resolves with undefined if the move gives way. */
  moveForBalance(id: WorkerId, to: HostAddress): Promise<unknown> {
    return this.ipc.call('move', { id, to, awaitsTurn: false, isOptional: true })
  }

  async request(id: WorkerId, init: RequestInit & { path?: string } = {}): Promise<Answer> {
    const response = await fetch(`http://127.0.0.1:${this.port}${init.path ?? '/'}`, {
      ...init,
      headers: { [HEADER.worker]: formatWorkerId(id), ...(init.headers as object) },
    })
    const body = await response.text()
    const { status, headers } = response
    return { status, headers, body, code: headers.get(HEADER.fault) ?? undefined }
  }

  #spoiled(): Store {
    const commit = async (
      node: string,
      incarnation: number,
      records: readonly CommitRecord[],
    ): Promise<CommitResult[]> => {
      this.records += records.length
      const { spoil } = this
      await this.hold
      if (spoil === 'stopped') throw new StoreAway('the store is stopped')
      if (spoil === 'everything') throw new Error('the store is away')
      const results = await this.store.commit(node, incarnation, records)
      if (spoil === 'answers' && records.length > 0) throw new Error('the answer was lost')
      return spoil === 'twice' ? this.store.commit(node, incarnation, records) : results
    }
    return withMethods(this.store, { commit })
  }
}

/** Models of the hosts and pools of a node. A process is its generation and its code. */
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError } from '../../../src/base/errors.ts'
import type { WorkerId } from '../../../src/base/identity.ts'
import type { Release } from './catalog.ts'

const LINGER_MS = 1_500
const NO_WORKERS = { get: () => undefined, isBusy: () => false, all: () => [], sample: () => [] }

export class Process {
  readonly id: number
  readonly generation: number
  readonly release: Release
  /** 0: it has ended. */
  port = 1
  retiring = false
  crashed = false
  readonly silentMs = 0
  readonly slowTurns = []
  readonly workers = NO_WORKERS
  readonly stats = { awake: 0, asleep: 0, heapBytes: 0, memoryBytes: 0, completed: 0, failed: 0 }
  readonly #onEnd: (process: Process) => void

  constructor(id: number, generation: number, release: Release, onEnd: (own: Process) => void) {
    this.id = id
    this.generation = generation
    this.release = release
    this.#onEnd = onEnd
  }

  get pid(): number {
    return this.port
  }

  get isUsable(): boolean {
    return this.port !== 0 && !this.retiring
  }

  async classVersion(): Promise<number> {
    return this.release.version
  }

  async call(method: string): Promise<unknown> {
    if (method === 'try-migration') this.mustMigrate()
    return method === 'may-start' ? true : []
  }

  mustMigrate(): void {
    if (this.release.fault === 'migrate') throw new AriesError('ARIES_E_MIGRATE_FAILED', 'a bug')
  }

  tell(): void {}

  async claimNone(): Promise<void> {}

  cutOffAtOnce(): void {
    this.end()
  }

  crash(): void {
    this.crashed = true
    this.end()
  }

  end(): void {
    if (this.port === 0) return
    this.port = 0
    this.#onEnd(this)
  }
}

export interface SupervisorInit {
  /** Throws if the code of the generation does not load. */
  readonly load: (generation: number) => Promise<Release>
  readonly first: Release
  readonly onEnd: (process: Process) => void
}

class Supervisor {
  all: Process[] = []
  current: Process | undefined
  generation = 1
  readonly #init: SupervisorInit
  #lastId = 0
  #isStarting = false

  constructor(init: SupervisorInit) {
    this.#init = init
    this.current = this.#add(1, init.first)
  }

  async begin(generation: number): Promise<Process> {
    return this.#add(generation, await this.#init.load(generation))
  }

  promote(process: Process): void {
    if (process.isUsable) this.current = process
  }

  settle(generation: number): void {
    this.generation = generation
    this.findCurrent()
  }

  discard(process: Process): void {
    process.retiring = true
    process.end()
  }

  outdate(process: Process, { empty }: { empty?: () => Promise<void> } = {}): void {
    if (process.retiring) return
    process.retiring = true
    void sleep(LINGER_MS)
      .then(empty)
      .then(() => process.end())
  }

  protected findCurrent(): void {
    if (this.current?.isUsable) return
    this.current = this.all
      .filter((each) => each.isUsable && each.generation <= this.generation)
      .sort((a, b) => b.generation - a.generation)[0]
    if (this.current || this.#isStarting) return
    this.#isStarting = true
    const again = (): void => {
      this.#isStarting = false
      this.findCurrent()
    }
    void this.begin(this.generation).then((process) => {
      if (process.generation < this.generation) this.discard(process)
      again()
    }, again)
  }

  #add(generation: number, release: Release): Process {
    const process = new Process(++this.#lastId, generation, release, () => {
      this.all = this.all.filter((each) => each !== process)
      this.#init.onEnd(process)
      this.findCurrent()
    })
    this.all = [...this.all, process]
    return process
  }
}

export class Pools extends Supervisor {
  readonly isLight = false

  replace(pool: Process): void {
    this.promote(pool)
    for (const old of this.all) if (old !== pool) this.outdate(old)
    this.settle(pool.generation)
  }

  async untilWarm(): Promise<void> {}

  async untilUnused(): Promise<void> {}
}

export class Hosts extends Supervisor {
  readonly isDormant = false
  readonly crashedMs = Number.NEGATIVE_INFINITY
  readonly blockedMs = Number.NEGATIVE_INFINITY
  readonly quarantine = new Set()
  readonly workers = NO_WORKERS
  chooseHost: (id: WorkerId) => Process | undefined = () => undefined
  /** See `Hosts.acceptedVersion`. */
  acceptedRelease: () => Release = () => this.current!.release

  get serving(): Process[] {
    return this.all
  }

  siblings(first = this.current): Process[] {
    return first ? [first] : []
  }

  cheapest(first = this.current): Process | undefined {
    return first
  }

  async started(): Promise<Process | undefined> {
    return this.current
  }

  async successor(_: WorkerId, host: Process): Promise<Process> {
    return host
  }

  async acceptedVersion(): Promise<number> {
    return (this.current?.release ?? this.acceptedRelease()).version
  }

  addSibling(): Promise<Process> {
    return this.begin(this.generation)
  }

  async hostWith(generation: number): Promise<Process> {
    const running = this.all.find((host) => host.generation === generation && host.isUsable)
    const host = running ?? (await this.begin(generation))
    if (host.generation >= this.generation) return host
    if (!running) this.discard(host)
    throw new AriesError('ARIES_E_NO_TARGET', 'a deploy has just replaced the code')
  }

  giveUp(generation: number, before: Process | undefined): void {
    const host = this.current
    if (host?.generation !== generation) return
    this.current = before
    this.findCurrent()
    this.current ??= host
  }

  /** These hosts have no spare. */
  postponeSpare(): void {}

  stopsFirst(): boolean {
    return false
  }

  applicationOf(): undefined {
    return undefined
  }

  workerOpenedOrClosed(): void {}
}

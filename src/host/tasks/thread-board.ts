/**
 * Counters that the shared threads of a pool publish in shared memory, so that they can be read
 * while a thread is blocked. Every thread writes only its own row. The counters of the whole pool
 * have several writers.
 */
import { HEADER } from '../../wire/headers.ts'
import type { RunUsage } from './task-profiles.ts'

/** Number of tasks with their own counter. Later ones share the last counter. */
const TASKS_MAX = 1_024
const NO_TASK = -1

const POOL = { requests: 0, capacity: 1, isObserved: 2 } as const
const POOL_FIELDS = 3

const ROW = { beats: 0, running: 1, closed: 2, completed: 3, failed: 4, current: 5 } as const
const ROW_FIELDS = 6
/** Number of links per thread with a counter. Begun requests of later links are not counted. */
const LINKS_MAX = 64
/** The number of the link, and how many of its requests have begun. */
const LINK_FIELDS = 2
const THREAD_FIELDS = ROW_FIELDS + TASKS_MAX + LINKS_MAX * LINK_FIELDS

export function newBoard(threads: number): SharedArrayBuffer {
  const fields = POOL_FIELDS + threads * THREAD_FIELDS
  return new SharedArrayBuffer(fields * Int32Array.BYTES_PER_ELEMENT)
}

const HEARTBEAT = { beats: 0, cpuMs: 1, waitedMs: 2, isFirst: 3 } as const
const HEARTBEAT_FIELDS = 4

/** The progress of a thread that runs one task. It can be read while the thread is blocked. */
export class RunHeartbeat {
  readonly #fields: Int32Array

  constructor(buffer = new SharedArrayBuffer(HEARTBEAT_FIELDS * Int32Array.BYTES_PER_ELEMENT)) {
    this.#fields = new Int32Array(buffer)
  }

  get buffer(): SharedArrayBuffer {
    return this.#fields.buffer as SharedArrayBuffer
  }

  /** Shows that the event loop is running. */
  beat({ cpuMs, waitedMs, isFirst }: RunUsage): void {
    this.#fields[HEARTBEAT.cpuMs] = Math.ceil(cpuMs)
    this.#fields[HEARTBEAT.waitedMs] = waitedMs
    this.#fields[HEARTBEAT.isFirst] = Number(isFirst)
    this.#fields[HEARTBEAT.beats]! += 1
  }

  get beats(): number {
    return this.#fields[HEARTBEAT.beats]!
  }

  /** At the last beat. */
  get usage(): RunUsage {
    const fields = this.#fields
    const isFirst = fields[HEARTBEAT.isFirst] === 1
    return { waitedMs: fields[HEARTBEAT.waitedMs]!, cpuMs: fields[HEARTBEAT.cpuMs]!, isFirst }
  }
}

/** The counters of the whole pool. */
export class PoolBoard {
  readonly #fields: Int32Array

  constructor(buffer: SharedArrayBuffer) {
    this.#fields = new Int32Array(buffer, 0, POOL_FIELDS)
  }

  /** Requests that are running or waiting in any thread. */
  get requests(): number {
    return Atomics.load(this.#fields, POOL.requests)
  }

  add(requests: number): void {
    Atomics.add(this.#fields, POOL.requests, requests)
  }

  /** Number of concurrent requests that the pool can serve, estimated from the current ones. */
  get capacity(): number {
    return Atomics.load(this.#fields, POOL.capacity)
  }

  set capacity(requests: number) {
    Atomics.store(this.#fields, POOL.capacity, requests)
  }

  /** Whether all runs are counted, because new code is on trial. */
  readonly isObserved = (): boolean => this.#fields[POOL.isObserved] === 1

  setObserved(isObserved: boolean): void {
    Atomics.store(this.#fields, POOL.isObserved, Number(isObserved))
  }

  /** The header line that tells fronts both, in the format of `parseLoad`. */
  readonly loadLine = (): string => {
    const requests = Atomics.load(this.#fields, POOL.requests)
    return `${HEADER.load}: ${requests}/${Atomics.load(this.#fields, POOL.capacity)}\r\n`
  }
}

/**
 * The part of the pool's requests that one shared thread has accepted. It is not in the row, which the next thread may
 * get while this one is still ending.
 */
export class ThreadRequests {
  readonly #pool: PoolBoard
  readonly #count: Int32Array

  constructor(
    board: SharedArrayBuffer,
    buffer = new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT),
  ) {
    this.#pool = new PoolBoard(board)
    this.#count = new Int32Array(buffer)
  }

  get buffer(): SharedArrayBuffer {
    return this.#count.buffer as SharedArrayBuffer
  }

  began(): void {
    this.#add(1)
  }

  ended(): void {
    this.#add(-1)
  }

  /** The thread has exited. */
  endAll(): void {
    this.#add(-this.#count[0]!)
  }

  #add(requests: number): void {
    this.#pool.add(requests)
    this.#count[0]! += requests
  }
}

/** The row of one thread. */
export class ThreadRow {
  readonly #fields: Int32Array
  readonly #tasks: Int32Array
  readonly #links: Int32Array

  constructor(buffer: SharedArrayBuffer, thread: number) {
    const bytes = Int32Array.BYTES_PER_ELEMENT
    const at = (POOL_FIELDS + thread * THREAD_FIELDS) * bytes
    this.#fields = new Int32Array(buffer, at, ROW_FIELDS)
    this.#tasks = new Int32Array(buffer, at + ROW_FIELDS * bytes, TASKS_MAX)
    const links = at + (ROW_FIELDS + TASKS_MAX) * bytes
    this.#links = new Int32Array(buffer, links, LINKS_MAX * LINK_FIELDS)
  }

  /** Resets the row for a new thread. */
  clear(): void {
    this.#fields.fill(0)
    this.#tasks.fill(0)
    this.#links.fill(0)
    this.#fields[ROW.current] = NO_TASK
  }

  beat(): void {
    this.#fields[ROW.beats]! += 1
  }

  get beats(): number {
    return this.#fields[ROW.beats]!
  }

  get running(): number {
    return this.#fields[ROW.running]!
  }

  get completed(): number {
    return this.#fields[ROW.completed]!
  }

  get failed(): number {
    return this.#fields[ROW.failed]!
  }

  /** Connections of the thread that have closed. */
  get closed(): number {
    return this.#fields[ROW.closed]!
  }

  connectionClosed(): void {
    this.#fields[ROW.closed]! += 1
  }

  /** `task` is the number of the task. */
  began(task: number): void {
    this.#fields[ROW.running]! += 1
    this.#tasks[Math.min(task, TASKS_MAX - 1)]! += 1
  }

  ended(task: number, isFailed: boolean): void {
    this.#fields[ROW.running]! -= 1
    this.#tasks[Math.min(task, TASKS_MAX - 1)]! -= 1
    this.#fields[isFailed ? ROW.failed : ROW.completed]! += 1
  }

  /** The code of this task is being called. `left` follows when it returns. */
  entered(task: number): void {
    this.#fields[ROW.current] = task
  }

  left(): void {
    this.#fields[ROW.current] = NO_TASK
  }

  /** Counts the requests of a link, which is at least 1. Undefined when all counters are in use. */
  openLink(link: number): { readonly began: () => void; readonly closed: () => void } | undefined {
    const links = this.#links
    let at = 0
    while (at < links.length && links[at] !== 0) at += LINK_FIELDS
    if (at >= links.length) return undefined
    links[at + 1] = 0
    links[at] = link
    return {
      began: () => {
        links[at + 1]! += 1
      },
      closed: () => {
        links[at] = 0
      },
    }
  }

  /** Each link with the number of its requests that have begun. */
  get links(): [link: number, begun: number][] {
    const found: [number, number][] = []
    for (let at = 0; at < this.#links.length; at += LINK_FIELDS) {
      if (this.#links[at] !== 0) found.push([this.#links[at]!, this.#links[at + 1]!])
    }
    return found
  }

  /**
   * The tasks that may be blocking the thread: the one whose call has not returned, otherwise all
   * that are running.
   */
  suspects(): number[] {
    const current = this.#fields[ROW.current]!
    if (current !== NO_TASK) return [current]
    return Array.from(this.#tasks.keys()).filter((task) => this.#tasks[task]! > 0)
  }
}

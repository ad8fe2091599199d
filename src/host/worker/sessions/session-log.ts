/**
 * The log of a worker's durable sessions (`static sessions = 'durable'`), in hidden sections of its state. Each turn
 * adds what it did to them, so after a crash the next owner continues where the last committed turn ended. From time to
 * time, entries with the present state of the sessions replace the older ones.
 */
import { Packr } from 'msgpackr'
import { limitError } from '../../../base/limits.ts'
import type { ClassConfig } from '../../../config/schema/classes.ts'
import { SESSION_SECTIONS } from '../../../store/sections.ts'
import type { SectionState } from '../../../worker/state.ts'
import type { WorkerClass } from '../../../worker/worker.ts'
import type { Output, Turn } from '../turns/turn.ts'
import {
  type ChangesSessions,
  eventsOf,
  type FoundSession,
  type LoggedSession,
  Replay,
  type SessionEvent,
  statesOf,
  TurnEvents,
} from './session-events.ts'

const PREFIX = `${SESSION_SECTIONS}/`
/** The number of attempts to end a session, and its id: see `orphans.ts`. */
export const CLOSE_ATTEMPTS_SECTION = `${SESSION_SECTIONS}-closing`
/** Each turn rewrites the last page, so pages are small. */
const PAGE_BYTES_MAX = 1_800
/** A page with the state of many sessions. */
const STATE_PAGE_BYTES_MAX = 64 * 1024
/** The log is renewed when it has grown by this much, and by twice its size after the last renewal. */
const GROWTH_BYTES_MIN = 32 * 1024
/** Limit for the sessions of one worker, without their attached data and tags. */
const SESSIONS_BYTES_MAX = 16 * 1024 * 1024
/** Size of the other fields of a session. */
const SESSION_BYTES = 256

interface Page {
  readonly no: number
  /** Number of the newest entry. */
  readonly last: number
  readonly bytes: number
}

/** `entry`: its number. All events of one turn have the same. */
type Entry = readonly [entry: number, event: SessionEvent]

export function hasDurableSessions(
  workerClass: WorkerClass,
  config?: Pick<ClassConfig, 'sessions'>,
): boolean {
  // Not declared in the base class: authors may have a static member of that name.
  if ((workerClass as { readonly sessions?: unknown }).sessions === 'durable') return true
  return config?.sessions === 'durable' && workerClass.durability !== 'relaxed'
}

export function hasLog({ size, sections }: SectionState): boolean {
  // Usually there are only the author's own sections.
  return size < sections.size && [...sections.keys()].some((name) => name.startsWith(PREFIX))
}

/** Removes the log, because the sessions of the class are not durable any more. */
export function forgetLog(state: SectionState): void {
  for (const name of state.sections.keys())
    if (name.startsWith(PREFIX) || name === CLOSE_ATTEMPTS_SECTION)
      state.setReserved(name, undefined)
}

const packr = new Packr({ useRecords: false })
const nothing = (): void => undefined

export class SessionLog {
  /** The sessions in the log, in ascending order of their numbers. */
  readonly #numbers = new Map<LoggedSession, number>()
  #nextNo = 0
  #sessionsBytes = 0
  #pages: readonly Page[] = []
  /** Size after the last renewal. */
  #renewedBytes = 0
  /** Number of the last entry, and of the last one whose output was released. */
  #entry = 0
  #released = 0
  /** The output of a turn is being released, so some sessions do not have their new state yet. */
  #isReleasing = false
  /** Sessions have changed without an entry in the log. The next turn renews it. */
  #isOutdated = false
  /** The numbers of the sessions that ended without a turn. The next turn logs that. */
  #dropped: number[] = []

  /** Whether the session is open according to the log. */
  has(session: LoggedSession): boolean {
    return this.#numbers.has(session)
  }

  /** Throws when the worker cannot have another session. */
  checkRoom(): void {
    if (this.#sessionsBytes < SESSIONS_BYTES_MAX) return
    throw limitError(
      'fixed.durableSessions',
      'ARIES_E_OVERLOADED',
      'the worker has too many durable sessions, so it refuses a new connection',
    )
  }

  /** Reads what the previous owner wrote. Call `register` or `registerUnlogged` for each session that goes on. */
  read(state: SectionState): FoundSession[] {
    const found: [entry: number, page: number, event: SessionEvent][] = []
    const pages: Page[] = []
    // By their names, because the sections of a large database would all be read from its file.
    for (const name of state.sections.keys()) {
      if (!name.startsWith(PREFIX)) continue
      const value = state.sections.get(name)!
      const no = Number(name.slice(PREFIX.length))
      let last = 0
      for (const [entry, event] of packr.unpackMultiple(value) as Entry[]) {
        found.push([entry, no, event])
        last = entry
      }
      pages.push({ no, last, bytes: value.length })
    }
    this.#pages = pages.sort((a, b) => a.no - b.no)
    found.sort((a, b) => a[0] - b[0] || a[1] - b[1])
    this.#entry = this.#released = found.at(-1)?.[0] ?? 0
    const replay = new Replay()
    for (const [, , event] of found) replay.apply(event)
    this.#nextNo = replay.nextNo
    return replay.all()
  }

  /** `no`: the number of the session in the log. */
  register(session: LoggedSession, no: number): void {
    this.#numbers.set(session, no)
    this.#sessionsBytes += bytesOf(session)
  }

  /** Registers a session that is not in the log yet, or with an outdated state. */
  registerUnlogged(session: LoggedSession): void {
    this.register(session, this.#nextNo++)
    this.#isOutdated = true
  }

  /** The session ended without a turn. Returns false if the log knows already that it has ended. */
  drop(session: LoggedSession): boolean {
    const no = this.#numbers.get(session)
    if (no === undefined) return false
    this.#dropped.push(no)
    this.#remove(session)
    this.#isOutdated = true
    return true
  }

  /** A session has moved to another front. Returns false if a renewal is due for that already. */
  outdate(): boolean {
    const wasCurrent = !this.#isOutdated
    this.#isOutdated = true
    return wasCurrent
  }

  get isOutdated(): boolean {
    return this.#isOutdated
  }

  /** Adds the entries of a turn to its changes. Call the returned function when they are accepted. */
  write(turn: Turn, state: SectionState): () => void {
    const clear = (): void => {
      turn.outputs.push(this.#undoOf([...this.#numbers.keys()]))
      this.#clear()
    }
    if (state.isDeleted) return clear
    const events = new TurnEvents()
    // Some mail is also its output.
    for (const source of new Set<object>([turn.mail, ...turn.outputs])) {
      ;(source as Partial<ChangesSessions>).report?.(events)
    }
    for (const opened of events.opened) {
      this.register(opened, this.#nextNo++)
      turn.outputs.push({ release: nothing, undo: () => this.#remove(opened) })
    }
    const gone = events.gone.filter((session) => this.has(session))
    const entries = eventsOf(events, this.#numbers)
    for (const no of this.#dropped) entries.push(['gone', no])
    const renews = (this.#isOutdated || this.#hasGrown) && !this.#isReleasing
    if (entries.length === 0 && !renews) return nothing
    if (gone.length + this.#dropped.length > 0 && state.reserved(CLOSE_ATTEMPTS_SECTION)) {
      state.setReserved(CLOSE_ATTEMPTS_SECTION, undefined)
    }
    if (this.#numbers.size === gone.length) {
      for (const { no } of this.#pages) state.setReserved(PREFIX + no, undefined)
      return clear
    }
    const pages = new PageWriter(state, this.#pages)
    if (renews) {
      // The sessions do not show the unreleased turns yet, so their entries stay.
      pages.removeUpTo(this.#released)
      pages.add(this.#released, statesOf(this.#numbers), STATE_PAGE_BYTES_MAX)
    }
    const renewedBytes = renews ? bytesIn(pages.all) : this.#renewedBytes
    const entry = this.#entry + 1
    pages.add(entry, entries, PAGE_BYTES_MAX)
    return () => {
      turn.outputs.push(this.#undoOf(gone))
      this.#pages = pages.all
      this.#renewedBytes = renewedBytes
      this.#entry = entry
      this.#dropped = []
      if (renews) this.#isOutdated = false
      for (const session of gone) this.#remove(session)
      const onStart = (): void => {
        this.#isReleasing = true
      }
      const onEnd = (): void => {
        this.#released = entry
        this.#isReleasing = false
      }
      turn.outputs.unshift({ release: onStart, undo: nothing })
      turn.outputs.push({ release: onEnd, undo: nothing })
    }
  }

  /** Brings the log back to its present state if the turn is withdrawn. `gone`: the sessions that the turn removes. */
  #undoOf(gone: readonly LoggedSession[]): Output {
    const [pages, entry, dropped] = [this.#pages, this.#entry, this.#dropped]
    const removed = gone.map((session) => [session, this.#numbers.get(session)!] as const)
    const undo = (): void => {
      this.#pages = pages
      this.#entry = entry
      this.#dropped = [...dropped, ...this.#dropped]
      this.#isOutdated = true
      if (removed.length === 0) return
      const all = [...this.#numbers, ...removed].sort(([, a], [, b]) => a - b)
      for (const [session] of all) this.#remove(session)
      for (const [session, no] of all) this.register(session, no)
    }
    return { release: nothing, undo }
  }

  get #hasGrown(): boolean {
    const growth = bytesIn(this.#pages) - this.#renewedBytes
    return growth > Math.max(GROWTH_BYTES_MIN, 2 * this.#renewedBytes)
  }

  #remove(session: LoggedSession): void {
    if (this.#numbers.delete(session)) this.#sessionsBytes -= bytesOf(session)
  }

  #clear(): void {
    this.#numbers.clear()
    this.#sessionsBytes = 0
    this.#pages = []
    this.#renewedBytes = 0
    this.#dropped = []
    this.#isOutdated = false
  }
}

/** Changes the pages of a log within a turn. */
class PageWriter {
  all: Page[]
  readonly #state: SectionState
  #nextNo: number

  constructor(state: SectionState, pages: readonly Page[]) {
    this.#state = state
    this.all = [...pages]
    this.#nextNo = (pages.at(-1)?.no ?? -1) + 1
  }

  /** Removes the pages that have only entries up to this one. */
  removeUpTo(entry: number): void {
    for (const { no, last } of this.all)
      if (last <= entry) this.#state.setReserved(PREFIX + no, undefined)
    this.all = this.all.filter(({ last }) => last > entry)
  }

  add(entry: number, events: readonly SessionEvent[], pageBytesMax: number): void {
    let page = this.all.at(-1)
    let pieces = page ? [this.#state.reserved(PREFIX + page.no)!] : []
    let bytes = page?.bytes ?? 0
    let isChanged = false
    const save = (): void => {
      if (!page || !isChanged) return
      // Not a view of a shared buffer, because pages live long and would keep all of it in memory.
      const value = new Uint8Array(bytes)
      let at = 0
      for (const piece of pieces) {
        value.set(piece, at)
        at += piece.length
      }
      this.#state.setReserved(PREFIX + page.no, value)
      this.all[this.all.length - 1] = { no: page.no, last: Math.max(page.last, entry), bytes }
    }
    for (const event of events) {
      const packed = Uint8Array.from(packr.pack([entry, event] satisfies Entry))
      if (!page || (bytes > 0 && bytes + packed.length > pageBytesMax)) {
        save()
        page = { no: this.#nextNo++, last: entry, bytes: 0 }
        this.all.push(page)
        pieces = []
        bytes = 0
      }
      pieces.push(packed)
      bytes += packed.length
      isChanged = true
    }
    save()
  }
}

function bytesIn(pages: readonly Page[]): number {
  let bytes = 0
  for (const page of pages) bytes += page.bytes
  return bytes
}

/** Without `attached`, which has its own limit. */
function bytesOf({ url }: LoggedSession): number {
  return SESSION_BYTES + url.length
}

import { workConcurrently } from '../../base/concurrency.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import { WAKE_AHEAD_MS } from '../../store/released.ts'
import type { DueAlarm, Store } from '../../store/store.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import type { Ownership } from './ownership.ts'

const SCAN_MS = 1_000
/** An open worker rings its alarms itself. The scan handles those that are overdue by more than this. */
const OVERDUE_MS = 1_000
const PAGE = 200
const PAGE_MAX = 64 * PAGE
const CONCURRENCY = 16
/**
 * While the store has an old snapshot, its index also has every alarm that has fired since. Passes then leave out what was due
 * more than this long ago, except for one pass in each such period.
 */
const RECENT_MS = 60_000

export interface AlarmScanDeps {
  readonly store: Store
  readonly ownership: Ownership
  readonly open: OpenWorkers
  readonly log: Logger
  readonly world: World
}

/** Which workers a scan looks for, and how it opens them. */
interface DueWorkers {
  find(
    deps: AlarmScanDeps,
    afterMs: number,
    limit: number,
    classes: readonly string[],
  ): Promise<DueAlarm[]>
  open(deps: AlarmScanDeps, id: WorkerId): Promise<unknown>
}

/** Workers whose alarm has not fired: their node died, or all were down. */
const OVERDUE: DueWorkers = {
  find: ({ store, world }, afterMs, limit, classes) =>
    store.dueAlarms(afterMs, world.clock.wallMs() - OVERDUE_MS, limit, classes),
  open: ({ ownership }, id) => ownership.resolve(id),
}

export const RELEASED: DueWorkers = {
  find: ({ store, world }, afterMs, limit, classes) =>
    store.dueReleases(afterMs, world.clock.wallMs() + WAKE_AHEAD_MS, limit, classes),
  open: ({ ownership }, id) => ownership.wake(id),
}

/** Opens workers that are open nowhere although they are due. Every node scans, and the store lets only one claim a worker. */
export class AlarmScan {
  readonly #cursor: Cursor
  readonly #stuckCursor: Cursor

  constructor(
    deps: AlarmScanDeps,
    init: { mayScan: () => boolean; classes: () => Iterable<string> },
    due = OVERDUE,
  ) {
    // Classes whose alarms stay overdue have a cursor of their own, so that they do not delay the others.
    const stuck = new Set<string>()
    const classes = (areStuck: boolean): string[] =>
      init.mayScan() ? [...init.classes()].filter((name) => stuck.has(name) === areStuck) : []
    const onCaughtUp = (name: string): void => void stuck.delete(name)
    const onStuck = (name: string): void => {
      stuck.add(name)
      if (!this.#stuckCursor.isStarted) this.#stuckCursor.start()
    }
    this.#cursor = new Cursor(deps, { due, classes: () => classes(false), onStuck })
    this.#stuckCursor = new Cursor(deps, { due, classes: () => classes(true), onCaughtUp })
  }

  start(): void {
    this.#cursor.start()
  }

  stop(): void {
    this.#cursor.stop()
    this.#stuckCursor.stop()
  }
}

interface CursorInit {
  readonly due: DueWorkers
  /** The classes to scan now. */
  readonly classes: () => readonly string[]
  /** Called for the classes of a full page that brought no progress. */
  readonly onStuck?: (name: string) => void
  /** Called for a class that had no overdue alarm in a whole pass. */
  readonly onCaughtUp?: (name: string) => void
}

/** Goes through the overdue alarms of some classes, page by page, and then begins again. */
class Cursor {
  readonly #deps: AlarmScanDeps
  readonly #init: CursorInit
  /** The classes with overdue alarms in this pass. */
  readonly #seen = new Set<string>()
  #timer: TimerHandle | undefined
  #stopped = false
  /** Where the next page begins, so that workers that cannot be opened do not hide the others. */
  #afterMs = 0
  #pageMax = PAGE
  /** The last pass from the very beginning, with the classes that it covered. */
  #fullPass = { atMs: 0, classes: '' }
  /** The earliest time that the last pass has found. */
  #earliestMs = 0

  constructor(deps: AlarmScanDeps, init: CursorInit) {
    this.#deps = deps
    this.#init = init
  }

  get isStarted(): boolean {
    return this.#timer !== undefined
  }

  start(): void {
    this.#scanAfter(SCAN_MS * (0.5 + this.#deps.world.random.next()))
  }

  #scanAfter(delayMs: number): void {
    if (this.#stopped) return
    this.#timer = this.#deps.world.clock.after(delayMs, async () => {
      // Many alarms can be overdue after the whole cluster was down.
      if (await this.#scan()) this.#scanAfter(0)
      else this.start()
    })
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** More alarms may be due at the last moment of the page than the page had room for. */
  #turnPage(page: readonly DueAlarm[]): void {
    const [first, last] = [page[0], page.at(-1)]
    const isFull = page.length === this.#pageMax
    const isOneMoment = first?.dueMs === last?.dueMs
    if (isFull && isOneMoment && this.#pageMax < PAGE_MAX) {
      this.#pageMax *= 2
      return
    }
    this.#pageMax = PAGE
    this.#afterMs = isFull ? last!.dueMs - (isOneMoment ? 0 : 1) : 0
  }

  /** Where a pass begins; see `RECENT_MS`. */
  #beginPass(classes: readonly string[]): number {
    const { store, world } = this.#deps
    const now = { atMs: world.clock.nowMs(), classes: classes.join() }
    const isCovered =
      now.classes === this.#fullPass.classes && now.atMs - this.#fullPass.atMs < RECENT_MS
    if (store.oldSnapshot && isCovered) {
      return Math.max(
        0,
        Math.floor(Math.min(this.#earliestMs - 1, world.clock.wallMs() - RECENT_MS)),
      )
    }
    this.#fullPass = now
    return 0
  }

  /** Returns whether more workers can be opened at once. */
  async #scan(): Promise<boolean> {
    const { due, onStuck, onCaughtUp } = this.#init
    const classes = this.#init.classes()
    if (classes.length === 0) return false
    const { open, log } = this.#deps
    try {
      const isFirstPage = this.#afterMs === 0
      const afterMs = isFirstPage ? this.#beginPass(classes) : this.#afterMs
      // After a failure, the next pass must leave out nothing.
      if (isFirstPage) this.#earliestMs = 0
      const page = await due.find(this.#deps, afterMs, this.#pageMax, classes)
      if (isFirstPage) this.#earliestMs = page[0]?.dueMs ?? Number.POSITIVE_INFINITY
      const isFull = page.length === this.#pageMax
      this.#turnPage(page)
      const queue = page.map(({ id }) => id).filter((id) => !open.has(id))
      let opened = 0
      const next = (): WorkerId | undefined => (this.#stopped ? undefined : queue.shift())
      await workConcurrently(CONCURRENCY, next, async (id) => {
        try {
          await due.open(this.#deps, id)
          opened += 1
        } catch (error) {
          const worker = formatWorkerId(id)
          log.debug({ err: error, worker }, 'could not open a worker with a due alarm')
        }
      })
      for (const { id } of page) {
        this.#seen.add(id.class)
        if (isFull && opened === 0) onStuck?.(id.class)
      }
      if (!isFull) {
        for (const name of classes) if (!this.#seen.has(name)) onCaughtUp?.(name)
        this.#seen.clear()
      }
      return isFull && opened > 0
    } catch (error) {
      log.debug({ err: error }, 'could not scan the alarms')
      return false
    }
  }
}

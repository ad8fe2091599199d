/**
 * Starts scheduled commands. Every node reads their records, and the cheapest one acts first. A run belongs to the node whose
 * compare-and-set has entered it, which also uses up its due time. The next run can be entered only when that node has
 * recorded the end, or has lost its lease.
 */
import { isDeepStrictEqual } from 'node:util'
import type { AlarmRule } from '../../base/alarm-rule.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { Store } from '../../store/store.ts'
import type { CommandScheduleInfo, RunEnd, ScheduledRun } from '../../wire/runs.ts'
import {
  NO_RECORD,
  openRun,
  type ScheduleRecord,
  withEnd,
  withRule,
  withRun,
  withSkip,
} from './schedule-record.ts'

const NOTE = 'schedule:'
const ROUND_MS = 2_000
/** The time until the next round after a step. */
const AGAIN = 0
const OVERDUE_MS = 60_000
const TRIES_MAX = 8

export interface ScheduledCommand {
  readonly rule: AlarmRule
  /** How long this node leaves a due time to cheaper nodes. Undefined: it may not run the command. */
  readonly waitMs: () => number | undefined
  /** Resolves when no process of the run is left. It starts none after the incarnation of the run has ended. */
  readonly run: (run: ScheduledRun) => Promise<RunEnd>
}

interface SchedulerDeps {
  readonly store: Pick<Store, 'notes' | 'note' | 'nodes'>
  readonly log: Pick<Logger, 'debug' | 'warn'>
  readonly world: World
}

export interface SchedulerInit {
  readonly node: string
  readonly incarnation: () => number
  readonly newId: () => string
  /** For a node whose lease has run out, and which could still renew it. */
  readonly evictIfDead: (run: ScheduledRun) => Promise<unknown>
  /** Undefined: this node does not have the accepted configuration. */
  readonly commands: () => ReadonlyMap<string, ScheduledCommand> | undefined
}

/** A run that this process has tried to enter, until its end is recorded. */
interface OwnRun {
  readonly id: string
  readonly command: ScheduledCommand
  isStarted: boolean
  end?: RunEnd
}

export class Scheduler {
  readonly #deps: SchedulerDeps
  readonly #init: SchedulerInit
  /** By the name of the schedule. */
  readonly #own = new Map<string, OwnRun>()
  /** As last read or written. Undefined before the first round. */
  #records: Map<string, ScheduleRecord> | undefined
  #turns: Promise<unknown> = Promise.resolve()
  #timer: TimerHandle | undefined
  #isStopped = false

  constructor(deps: SchedulerDeps, init: SchedulerInit) {
    this.#deps = deps
    this.#init = init
  }

  /** The records of the schedules that the configuration has. */
  get records(): [name: string, record: ScheduleRecord][] {
    return [...(this.#records ?? [])].filter(([, { rule }]) => rule !== null)
  }

  /** All nodes use the same words. */
  get warnings(): string[] {
    const nowMs = this.#deps.world.clock.wallMs()
    return this.records.flatMap(([name, record]) => {
      const open = openRun(record)
      const last = record.runs[open ? 1 : 0]
      const { nextMs } = record
      const long = [open, last].find((run) => run?.skipped)
      return [
        last &&
          last.outcome !== 'succeeded' &&
          `${last.outcome === 'lost' ? 'was lost' : 'failed'} in its last run: ${last.why}; see \`aries logs ${last.id}\``,
        long &&
          `skipped a due time because its run ${long.id} had not ended; see \`aries schedules ${name}\``,
        nextMs !== null &&
          nowMs > nextMs + OVERDUE_MS &&
          `is due since ${new Date(nextMs).toISOString()}, but no node starts it; check the store, its \`pin\`, and whether nodes are drained`,
      ].flatMap((words) => (words ? `the schedule ${name} ${words}` : []))
    })
  }

  /** Records the ends of runs, and starts what is due. Rounds follow by themselves from then on. */
  async round(): Promise<void> {
    await this.#inTurn(async () => {
      this.#timer?.cancel()
      const delayMs = await this.#advanceAll().catch((error: unknown) => {
        this.#deps.log.debug({ err: toAriesError(error) }, 'could not follow the schedules')
        return ROUND_MS / 2
      })
      if (!this.#isStopped)
        this.#timer = this.#deps.world.clock.after(delayMs, () => void this.round())
    })
  }

  /** Resolves after a last round, which records the ends of this node's runs. */
  stop(): Promise<void> {
    this.#isStopped = true
    return this.round()
  }

  async list(): Promise<CommandScheduleInfo[]> {
    const commands = this.#init.commands()
    if (commands?.size === 0) return []
    const notes = await this.#deps.store.notes()
    const names = commands?.keys() ?? this.records.map(([name]) => name)
    return Array.from(names, (name) => {
      const stored = recordOf(notes.get(NOTE + name))
      const rule = commands?.get(name)?.rule ?? stored.rule
      const { nextMs, runs } = withRule(stored, rule, this.#deps.world.clock.wallMs())
      return rule ? { name, rule, nextMs, runs } : []
    }).flat()
  }

  /** Starts a run here, unless the record has its id already. Throws `ARIES_E_JOB_REFUSED` while the last run goes on. */
  runNow(name: string, id: string): Promise<ScheduledRun> {
    return this.#inTurn(async () => {
      for (let tries = 0; tries < TRIES_MAX && this.#init.incarnation() !== 0; tries++) {
        const text = (await this.#deps.store.notes()).get(NOTE + name)
        const isSettled = (await this.#advance(name, text, id)) !== AGAIN
        const record = this.#records?.get(name) ?? NO_RECORD
        const run = record.runs.find((each) => each.id === id)
        if (run) return run
        const open = openRun(record)
        if (open && isSettled) {
          const words = `the schedule ${name} still runs, as job ${open.id} on ${open.node}; wait for its end, or end it with \`aries kill ${open.id}\``
          throw new AriesError('ARIES_E_JOB_REFUSED', words)
        }
      }
      throw new AriesError('ARIES_E_NO_TARGET', `${this.#init.node} cannot start ${name} now`)
    })
  }

  /** Resolves with the time until the next round. */
  async #advanceAll(): Promise<number> {
    const commands = this.#init.commands()
    const isAtRest = (record: ScheduleRecord): boolean => record.rule === null && !openRun(record)
    const isIdle = !commands?.size && this.#records?.values().every(isAtRest)
    if (isIdle || this.#init.incarnation() === 0) return ROUND_MS
    const notes = await this.#deps.store.notes()
    this.#records ??= new Map()
    const stored = notes
      .keys()
      .flatMap((key) => (key.startsWith(NOTE) ? [key.slice(NOTE.length)] : []))
    let delayMs = ROUND_MS
    for (const name of new Set([...stored, ...(commands?.keys() ?? [])])) {
      const leftMs = await this.#advance(name, notes.get(NOTE + name))
      delayMs = Math.min(delayMs, leftMs)
    }
    return delayMs
  }

  /** Takes one step with a record. `askedId`: that of a run that an operator wants. Resolves like `#advanceAll`. */
  async #advance(name: string, text: string | undefined, askedId?: string): Promise<number> {
    const record = recordOf(text)
    const write = async (changed: ScheduleRecord): Promise<number> => {
      if (await this.#deps.store.note(NOTE + name, JSON.stringify(changed), text))
        this.#adopt(name, changed)
      return AGAIN
    }
    this.#adopt(name, record)
    const [own, open] = [this.#own.get(name), openRun(record)]
    if (own?.end) {
      const ended = withEnd(record, own.id, own.end)
      if (!isDeepStrictEqual(ended, record)) return write(ended)
      this.#own.delete(name)
      return AGAIN
    }
    if (open && open.id !== own?.id && (await this.#isGone(open))) {
      const end = this.#lost(`${open.node} ended or was cut off while it ran there`)
      return write(withEnd(record, open.id, end))
    }

    const nowMs = this.#deps.world.clock.wallMs()
    const commands = this.#init.commands()
    const command = commands?.get(name)
    const ruled = commands ? withRule(record, command?.rule ?? null, nowMs) : record
    if (ruled !== record) return write(ruled)
    const dueMs = record.nextMs
    if (!command || dueMs === null) return ROUND_MS
    const isDue = dueMs <= nowMs
    if (!isDue && !askedId) return dueMs - nowMs
    // Only the node of a run knows that it goes on. If that node is dead, the due time is missed, and not skipped.
    if (open) return isDue && open.id === own?.id ? write(withSkip(record, nowMs)) : ROUND_MS

    const [waitMs, incarnation] = [command.waitMs(), this.#init.incarnation()]
    const isEntered = record.runs.some(({ id }) => id === askedId)
    if (waitMs === undefined || incarnation === 0 || own?.isStarted || isEntered || this.#isStopped)
      return ROUND_MS
    if (!askedId && nowMs < dueMs + waitMs) return dueMs + waitMs - nowMs
    const id = askedId ?? this.#init.newId()
    // A write that fails may have succeeded, and the next round then starts the run.
    this.#own.set(name, { id, command, isStarted: false })
    const run = { id, node: this.#init.node, incarnation, dueMs: isDue ? dueMs : null }
    return write(withRun(record, { ...run, startedMs: nowMs, outcome: 'running' }))
  }

  /** Takes the record as the current one, and starts the run that this process has entered there. */
  #adopt(name: string, record: ScheduleRecord): void {
    this.#records ??= new Map()
    this.#records.set(name, record)
    const [own, run] = [this.#own.get(name), openRun(record)]
    if (!own || own.isStarted || own.id !== run?.id) return
    own.isStarted = true
    void own.command
      .run(run)
      .catch((error: unknown) =>
        this.#lost(`it could not be started: ${toAriesError(error).message}`),
      )
      .then((end) => {
        if (end.outcome !== 'succeeded')
          this.#deps.log.warn(
            { schedule: name, job: run.id },
            `a scheduled run has not succeeded: ${end.why}`,
          )
        own.end = end
        return this.round()
      })
  }

  /** Whether no process of a run can be left, if this process has not started it. */
  async #isGone(run: ScheduledRun): Promise<boolean> {
    const { node, incarnation } = run
    if (node === this.#init.node && incarnation === this.#init.incarnation()) return true
    const now = (await this.#deps.store.nodes()).find(({ id }) => id === node)
    if (now?.incarnation !== incarnation) return true
    if (now.leaseLeftMs >= 0) return false
    if (now.status === 'active') await this.#init.evictIfDead(run)
    return now.status !== 'active'
  }

  #lost(why: string): RunEnd {
    return { outcome: 'lost', endedMs: this.#deps.world.clock.wallMs(), why }
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#turns.then(work)
    this.#turns = done.catch(() => undefined)
    return done
  }
}

function recordOf(text: string | undefined): ScheduleRecord {
  return text === undefined ? NO_RECORD : JSON.parse(text)
}

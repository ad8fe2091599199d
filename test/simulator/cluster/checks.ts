/**
 * The seventeen invariants of durable workers, checked as events happen. The store is the source of
 * truth here, not a quorum: the claim that raises an epoch seals the previous one, and a turn is
 * durable once the store has accepted it.
 *
 * | | name | what it means here |
 * | --- | --- | --- |
 * | I1 | SingleOwner | a turn is answered by the node that the store had as owner in the turn's epoch |
 * | I2 | EpochMonotonic | every claim raises the epoch of its worker by one, and a new life begins above the last one |
 * | I3 | FencedAppend | no turn is accepted under a sealed epoch, from a node that is not the owner, or out of order |
 * | I4 | AckedSurvives | an answered turn stays in the history, and every later turn builds on it; only a deletion ends a history |
 * | I5 | NoDuplicateEffect | a request is applied at most once, however often it is sent |
 * | I6 | NoLostRequest | every request is answered, and an error that reports "not applied" is correct |
 * | I7 | SessionFIFO | the messages of a session are applied in order, without gaps or duplicates |
 * | I8 | TickOnce | an alarm rings exactly once, not early, and without a fault not late; one that was removed, replaced or deleted does not ring |
 * | I9 | FrameContinuity | a client receives the worker's messages in order, without gaps or duplicates |
 * | I10 | NoZombieOutput | a read is not older than anything a client had been told when the read was sent, deletions included |
 * | I11 | DigestEqual | a turn runs on the same state as the store has, and its database is of the same turn |
 * | I12 | MigrationTerminates | every move ends within its time limit |
 * | I13 | ReservationReleased | a finished move leaves nothing behind |
 * | I14 | DirectoryConverges | at rest a worker is open only at its owner, and fronts send requests there |
 * | I15 | BlastRadius | a worker is only taken from a node after a fault on that node |
 * | I16 | RFRestored | at rest every worker has a live owner that serves it |
 * | I17 | RunsOnce | no handler is repeated while the store is away; an outage by itself makes it run at most once more |
 */
import { formatWorkerId, type WorkerId } from '../../../src/base/identity.ts'
import type { Clock } from '../../../src/base/world.ts'
import type { ClaimRequest, CommitRecord, OwnerRecord } from '../../../src/store/store.ts'
import { decodeValue } from '../../../src/worker/section.ts'
import Ledger, { type Entry, type SetAlarm, SLOTS, type Told } from './ledger.ts'
import { databaseFault } from './ledger-tables.ts'

const NAMES = {
  I1: 'SingleOwner',
  I2: 'EpochMonotonic',
  I3: 'FencedAppend',
  I4: 'AckedSurvives',
  I5: 'NoDuplicateEffect',
  I6: 'NoLostRequest',
  I7: 'SessionFIFO',
  I8: 'TickOnce',
  I9: 'FrameContinuity',
  I10: 'NoZombieOutput',
  I11: 'DigestEqual',
  I12: 'MigrationTerminates',
  I13: 'ReservationReleased',
  I14: 'DirectoryConverges',
  I15: 'BlastRadius',
  I16: 'RFRestored',
  I17: 'RunsOnce',
} as const

export type Invariant = keyof typeof NAMES

/** One cause violates invariants at many events. The first few are enough. */
const VIOLATIONS_MAX = 10

/** A point in the history of a worker: `n` turns after the beginning of a life. */
interface Point {
  readonly life: number
  readonly n: number
}

type Life = (Entry & { readonly node: string })[]

interface Past {
  epoch: number
  owner: string
  seq: number
  /** The last life is the current one. Entry `n` of a life has the index `n - 1`. */
  readonly lives: Life[]
  /** First turn → number of the life. */
  readonly births: Map<string, number>
  /** The latest point that any client has received. */
  told: Point
  readonly sessions: Map<string, number>
  /** The current alarms by name. */
  readonly alarms: Map<string | undefined, number>
  rings: number
  /** How often clients and operators have asked for a deletion. */
  deleting: number
}

function isBefore(a: Point, b: Point): boolean {
  return a.life < b.life || (a.life === b.life && a.n < b.n)
}

export class Checks {
  readonly violations: string[] = []
  alarmDelayMsMax = 0
  readonly #clock: Clock
  readonly #workers = new Map<string, Past>()
  readonly #requests = new Map<number, string>()
  /** Whether the node had a fault recently. */
  readonly #disturbed: (node: string) => boolean
  /** Called at the first violation. */
  readonly #onViolation: () => void

  constructor(
    deps: { clock: Clock },
    init: { disturbed: (node: string) => boolean; onViolation: () => void },
  ) {
    this.#clock = deps.clock
    this.#disturbed = init.disturbed
    this.#onViolation = init.onViolation
  }

  fail(invariant: Invariant, what: string): void {
    if (this.violations.length >= VIOLATIONS_MAX) return
    const atMs = this.#clock.nowMs().toFixed(1)
    this.violations.push(`${invariant} ${NAMES[invariant]}: ${what} (at ${atMs} ms)`)
    if (this.violations.length === 1) this.#onViolation()
  }

  // The store.

  claimed({ id, node, mode }: ClaimRequest, before: OwnerRecord | undefined, epoch: number): void {
    const past = this.#past(formatWorkerId(id))
    const isNext = before ? epoch === past.epoch + 1 : epoch > past.epoch
    if (!isNext) this.fail('I2', `${id.key}: epoch ${epoch} after ${past.epoch}`)
    if (!before) past.seq = 0
    past.epoch = epoch
    past.owner = node
    if (
      mode === 'takeover' &&
      before?.node &&
      before.node !== node &&
      !this.#disturbed(before.node)
    ) {
      this.fail('I15', `${node} took ${id.key} from ${before.node}, to which nothing had happened`)
    }
  }

  released(id: WorkerId, epoch: number): void {
    const past = this.#past(formatWorkerId(id))
    if (epoch !== past.epoch + 1) this.fail('I2', `${id.key}: epoch ${epoch} after ${past.epoch}`)
    past.epoch = epoch
    past.owner = ''
  }

  committed(node: string, record: CommitRecord, sections: ReadonlyMap<string, Uint8Array>): void {
    const { id, set, remove } = record
    const past = this.#follows(node, record)
    if (remove.includes('last')) this.#lifeEnded(id, past)
    const last = set.find(({ name }) => name === 'last')
    if (last) this.#entry(id, past, node, decodeValue(last.value) as Entry, sections)
    if (Ledger.schema && id.class === 'ledger') this.#checkDatabase(id, past, sections)
  }

  ended(node: string, record: CommitRecord, sections: ReadonlyMap<string, Uint8Array>): void {
    this.#follows(node, record)
    if (sections.size > 0) {
      this.fail('I4', `${record.id.key} was removed with ${[...sections.keys()].join(', ')}`)
    }
  }

  #follows(node: string, { id, epoch, seq }: CommitRecord): Past {
    const past = this.#past(formatWorkerId(id))
    if (epoch !== past.epoch || node !== past.owner || seq !== past.seq + 1) {
      const stands = `${past.owner} has epoch ${past.epoch}, turn ${past.seq}`
      this.fail('I3', `${id.key}: ${node} committed turn ${seq} of epoch ${epoch}; ${stands}`)
    }
    past.seq = seq
    return past
  }

  #lifeEnded({ key }: WorkerId, past: Past): void {
    past.lives.push([])
    past.alarms.clear()
    this.#checkDeletions(key, past)
  }

  #checkDeletions(key: string, { lives, deleting }: Past): void {
    if (lives.length - 1 <= deleting) return
    this.fail('I5', `${key} was deleted more often than anyone asked for`)
  }

  #entry(
    { key }: WorkerId,
    past: Past,
    node: string,
    entry: Entry,
    sections: ReadonlyMap<string, Uint8Array>,
  ): void {
    const { n, request, session, k, rang, set } = entry
    const life = past.lives.at(-1)!
    if (n !== life.length + 1) {
      this.fail('I4', `${key}: a turn of ${node} is number ${n} after ${life.length}`)
    }
    life.push({ ...entry, node })
    if (n === 1) {
      past.births.set(decodeValue(sections.get('birth')!) as string, past.lives.length - 1)
    }
    this.#checkSum(key, sections)
    if (request !== undefined) {
      const where = this.#requests.get(request)
      if (where !== undefined) this.fail('I5', `request ${request} is applied twice, to ${where}`)
      this.#requests.set(request, key)
    }
    if (session !== undefined && k !== undefined) {
      const before = past.sessions.get(session) ?? 0
      if (k !== before + 1) this.fail('I7', `${key}: message ${k} of ${session} after ${before}`)
      past.sessions.set(session, k)
    }
    if (rang) this.#rang(key, past, rang)
    if (!set) return
    if (set.at === null) past.alarms.delete(set.name)
    else past.alarms.set(set.name, set.at)
  }

  #rang(key: string, past: Past, { name, at }: SetAlarm): void {
    const wanted = past.alarms.get(name)
    const alarm = `${key}: alarm ${name ?? ''} of ${at}`
    if (at !== wanted) this.fail('I8', `${alarm} rang, ${wanted} is set`)
    const delayMs = this.#clock.wallMs() - Number(at)
    if (delayMs < 0) this.fail('I8', `${alarm} rang early`)
    this.alarmDelayMsMax = Math.max(this.alarmDelayMsMax, delayMs)
    past.alarms.delete(name)
    past.rings++
  }

  /**
   * Every turn also stores a sum over the state that it read. It must match the state in the store.
   */
  #checkSum(key: string, sections: ReadonlyMap<string, Uint8Array>): void {
    let sum = 0
    for (let i = 0; i < SLOTS; i++) sum += slotIn(sections, i) ?? 0
    const said = sections.get('sum')
    if (!said || decodeValue(said) !== sum) this.fail('I11', `${key}: a turn ran on another state`)
  }

  #checkDatabase(
    { key }: WorkerId,
    { lives }: Past,
    sections: ReadonlyMap<string, Uint8Array>,
  ): void {
    const fault = databaseFault(sections, {
      entries: lives.at(-1)!.map((entry) => ({ ...entry, node: undefined })),
      slots: Array.from({ length: SLOTS }, (_, i) => slotIn(sections, i)),
    })
    if (fault !== undefined) this.fail('I11', `${key}: the database ${fault}`)
  }

  // The clients.

  /** The latest point that any client has received. A read that is sent now must not be older. */
  told(key: string): Point {
    return this.#pastOf(key).told
  }

  wasApplied(request: number): boolean {
    return this.#requests.has(request)
  }

  acknowledged(key: string, request: number, told: Told): void {
    const { n, node } = told
    this.#checkTold(key, told)
    const past = this.#pastOf(key)
    const point = this.#pointOf(past, told)
    const entry = point && past.lives[point.life]![n - 1]
    if (entry?.request !== request) {
      this.fail('I4', `${key}: request ${request} was answered ${n}, which the store does not have`)
      return
    }
    if (entry.node !== node) {
      this.fail('I1', `${key}: ${node} answered request ${request}, which ${entry.node} committed`)
    }
    this.#heard(past, point!)
  }

  read(key: string, told: Told, atLeast: Point): void {
    const { n, node } = told
    this.#checkTold(key, told)
    const past = this.#pastOf(key)
    const point = this.#pointOf(past, told)
    if (!point || n > past.lives[point.life]!.length) {
      this.fail('I10', `${key}: ${node} told ${n}, which the store does not have`)
      return
    }
    if (isBefore(point, atLeast)) {
      const [is, was] = [point, atLeast].map(({ life, n: turn }) => `${turn} of life ${life}`)
      this.fail('I10', `${key}: ${node} told ${is} when ${was} was known`)
    }
    // Without a state, it may be the beginning of an earlier life.
    if (n > 0) this.#heard(past, point)
  }

  #checkTold(key: string, { n, inDatabase = n, node }: Told): void {
    if (n === inDatabase) return
    this.fail('I11', `${key}: on ${node}, turn ${n} had a database with ${inDatabase} turns`)
  }

  /** A client or an operator asks for a deletion. Call the result when it is done. */
  deleting(key: string): () => void {
    const past = this.#pastOf(key)
    past.deleting++
    const life = past.lives.length - 1
    const isBorn = past.lives[life]!.length > 0
    return () => {
      if (isBorn) this.#deletedLife(key, life)
    }
  }

  /** The error of a request for a deletion said that it was not applied. */
  notDeleted(key: string): void {
    const past = this.#pastOf(key)
    past.deleting--
    this.#checkDeletions(key, past)
  }

  /** A worker has answered that it deleted itself. */
  deleted(key: string, told: Told): void {
    const point = this.#pointOf(this.#pastOf(key), told)
    if (!point) this.fail('I4', `${key}: a life that the store does not have was deleted`)
    else if (told.n > 0) this.#deletedLife(key, point.life)
  }

  #deletedLife(key: string, life: number): void {
    const past = this.#pastOf(key)
    if (past.lives.length - 1 > life) this.#heard(past, { life: life + 1, n: 0 })
    else this.fail('I4', `${key}: its deletion was answered, and the store still has it`)
  }

  #heard(past: Past, point: Point): void {
    if (isBefore(past.told, point)) past.told = point
  }

  /** Undefined: the store has no such life. */
  #pointOf(past: Past, { n, birth }: Told): Point | undefined {
    const life = birth === undefined ? past.lives.length - 1 : past.births.get(birth)
    return life === undefined ? undefined : { life, n }
  }

  /** Whether no turn between the two (exclusive) sent a message to all sessions. */
  isSilentBetween(key: string, after: number, before: number): boolean {
    return this.#lifeOf(key)
      .slice(after, before - 1)
      .every(({ session, rang }) => session === undefined && rang === undefined)
  }

  /** Whether turn `n` applied message `k` of the session. */
  isMessage(key: string, n: number, session: string, k: number): boolean {
    const entry = this.#lifeOf(key)[n - 1]
    return entry?.session === session && entry.k === k
  }

  frameSeen(key: string, n: number): void {
    const past = this.#pastOf(key)
    if (n > past.lives[0]!.length) this.fail('I4', `${key}: a session was told ${n}, not committed`)
    this.#heard(past, { life: 0, n })
  }

  /** Workers with sessions are never deleted. */
  #lifeOf(key: string): Life {
    return this.#pastOf(key).lives[0]!
  }

  // At rest.

  /** Alarms that are set but have not rung. */
  alarmsLeft(): string[] {
    return [...this.#workers].flatMap(([worker, { alarms }]) => {
      return Array.from(alarms, ([name, at]) => `${worker}: the alarm ${name ?? ''} of ${at}`)
    })
  }

  get alarms(): number {
    return [...this.#workers.values()].reduce((sum, { rings }) => sum + rings, 0)
  }

  get turns(): number {
    return [...this.#workers.values()].reduce((sum, { lives }) => sum + lives.flat().length, 0)
  }

  get deletions(): number {
    return [...this.#workers.values()].reduce((sum, { lives }) => sum + lives.length - 1, 0)
  }

  #pastOf(key: string): Past {
    return this.#past(`ledger/${key}`)
  }

  #past(name: string): Past {
    let past = this.#workers.get(name)
    if (!past) {
      past = {
        epoch: 0,
        owner: '',
        seq: 0,
        lives: [[]],
        births: new Map(),
        told: { life: 0, n: 0 },
        sessions: new Map(),
        alarms: new Map(),
        rings: 0,
        deleting: 0,
      }
      this.#workers.set(name, past)
    }
    return past
  }
}

/** The turn that has filled the slot. */
function slotIn(sections: ReadonlyMap<string, Uint8Array>, slot: number): number | undefined {
  const value = sections.get(`slot${slot}`)
  return value && (decodeValue(value) as { value: number }).value
}

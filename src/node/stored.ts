/** Answers operators' questions about workers and schedules from the store, without opening any worker. */
import { AriesError } from '../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { Config } from '../config/schema.ts'
import { alarmsIn, type StoredAlarm } from '../host/worker/alarms/alarm-book.ts'
import { splitVersion } from '../store/class-version.ts'
import {
  ALARM_SECTION,
  ALARMS_SECTION,
  decodeAlarm,
  EXPIRY,
  SQL_SECTIONS,
} from '../store/sections.ts'
import type { ListedWorker, Section, Store } from '../store/store.ts'
import { WORKERS_LIMIT_MAX } from '../wire/rpc.ts'
import type {
  ScheduleInfo,
  StateEntry,
  StateQuery,
  StoredQuery,
  StoredState,
  StoredWorker,
  StoredWorkers,
} from '../wire/stored.ts'
import { decodeSection, RESERVED } from '../worker/section.ts'
import { quoted, textOfValue } from '../worker/value-text.ts'

/** Workers that the store reads at a time, so that its other calls do not wait for long. */
const PAGE = 100

/** Lists workers of the store in the order of their classes and keys. */
export async function storedWorkers(store: Store, query: StoredQuery): Promise<StoredWorkers> {
  const limit = Math.min(query.limit, WORKERS_LIMIT_MAX)
  const found: ListedWorker[] = []
  // One more than asked for tells whether there is another page.
  while (found.length <= limit) {
    const wanted = Math.min(PAGE, limit + 1 - found.length)
    const after = found.at(-1)?.id ?? query.after
    const page = await store.workers({ ...query, after, limit: wanted, details: true })
    found.push(...page)
    if (page.length < wanted) break
  }
  const workers = found.slice(0, limit).map(infoOf)
  const last = workers.at(-1)
  return { workers, next: last && found.length > limit ? formatWorkerId(last) : null }
}

function infoOf(worker: ListedWorker): StoredWorker {
  const { id, node, ownerActive, epoch, seq, details } = worker
  const { version } = splitVersion(worker.version)
  const { stateBytes = 0, changedMs = null } = details ?? {}
  return { ...id, node, ownerActive, epoch, seq, version, stateBytes, changedMs }
}

/** Limits of the text of one entry, when several are shown and when it is the only one. */
const TEXT_MAX = { several: 2_000, single: 1_000_000 } as const
/** Larger entries are not decoded, because that would block the control loop. */
const DECODED_MAX = { several: 65_536, single: 8_388_608 } as const
/** Limits of a page of entries. */
const PAGE_TEXT_MAX = 64_000
const PAGE_ENTRIES_MAX = 1_000

/** Reads the committed state of a worker. Throws `ARIES_E_WORKER_UNKNOWN`. */
export async function storedState(
  store: Store,
  id: WorkerId,
  { entry, after = '', bytesMax }: StateQuery,
): Promise<StoredState> {
  await checkSize(store, id, bytesMax)
  const loaded = await store.load(id)
  if (loaded === undefined) throw unknown(id)
  const { epoch, seq, sections } = loaded
  const { version } = splitVersion(loaded.version)
  const hasDatabase = sections.some(({ name }) => name.startsWith(SQL_SECTIONS))
  const head = {
    ...id,
    epoch,
    seq,
    version,
    alarmMs: alarmOf(sections),
    ...(hasDatabase && { hasDatabase }),
  }
  // Sorted by the store.
  const own = sections.filter(({ name }) => !name.startsWith(RESERVED))
  if (entry !== undefined) {
    const found = own.find(({ name }) => name === entry)
    if (found) return { ...head, entries: [entryOf(found, 'single')], next: null }
    const message = `the state of ${formatWorkerId(id)} has no entry ${quoted(entry)}`
    throw new AriesError('ARIES_E_BAD_REQUEST', message)
  }
  const rest = own.filter(({ name }) => isAfter(name, after))
  const entries: StateEntry[] = []
  let length = 0
  for (const section of rest.slice(0, PAGE_ENTRIES_MAX)) {
    const one = entryOf(section, 'several')
    entries.push(one)
    length += one.name.length + (one.text?.length ?? 0)
    if (length > PAGE_TEXT_MAX) break
  }
  const isLast = entries.length === rest.length
  return { ...head, entries, next: isLast ? null : entries.at(-1)!.name }
}

function alarmOf(sections: readonly Section[]): number | null {
  const section = sections.find(({ name }) => name === ALARM_SECTION)
  const alarm = section && decodeAlarm(section.value)
  const isSet = alarm?.attempts !== EXPIRY || sections.some(({ name }) => name === ALARMS_SECTION)
  return alarm && isSet ? alarm.dueMs : null
}

/** In the order of the store, which compares UTF-8 bytes. */
function isAfter(name: string, other: string): boolean {
  return other === '' || Buffer.compare(Buffer.from(name), Buffer.from(other)) > 0
}

function entryOf({ name, value }: Section, shown: keyof typeof TEXT_MAX): StateEntry {
  const bytes = value.byteLength
  if (bytes > DECODED_MAX[shown]) return { name, bytes, text: null, isCut: true }
  try {
    return { name, bytes, ...textOfValue(decodeSection(value), TEXT_MAX[shown]) }
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    return { name, bytes, text: `<cannot be read: ${quoted(why)}>`, isCut: false }
  }
}

/** The store reads a state as a whole, so its size is checked before. */
async function checkSize(store: Store, id: WorkerId, bytesMax: number): Promise<void> {
  const bytes = await stateBytesOf(store, id)
  if (bytes === undefined) throw unknown(id)
  if (bytes <= bytesMax) return
  const name = formatWorkerId(id)
  throw new AriesError(
    'ARIES_E_BAD_REQUEST',
    `the state of ${name} has ${bytes} bytes, and up to ${bytesMax} are shown here; \`aries checkpoint ${name}\` saves all of it to a file`,
  )
}

/** Undefined: the store does not have the worker. */
async function stateBytesOf(
  store: Pick<Store, 'workers'>,
  id: WorkerId,
): Promise<number | undefined> {
  const page = { class: id.class, prefix: id.key, limit: 1, details: true }
  // The key itself sorts before all longer keys.
  const [first] = await store.workers(page)
  return first?.id.key === id.key ? (first.details?.stateBytes ?? 0) : undefined
}

function unknown(id: WorkerId): AriesError {
  return new AriesError(
    'ARIES_E_WORKER_UNKNOWN',
    `the store has no worker ${formatWorkerId(id)}; its first request creates it`,
  )
}

/** Alarms are not read from larger states, because that would block the control loop. */
const ALARM_STATE_BYTES_MAX = 8_388_608

/** The schedules of all classes by name, with their next times. */
export async function storedSchedules(
  store: Pick<Store, 'load' | 'workers'>,
  classes: Config['classes'],
): Promise<ScheduleInfo[]> {
  const books = new Map<string, StoredAlarm[]>()
  const found: ScheduleInfo[] = []
  for (const [name, { schedules = [] }] of classes) {
    for (const schedule of schedules) {
      const id = { class: name, key: schedule.key }
      const worker = formatWorkerId(id)
      if (!books.has(worker)) books.set(worker, await alarmsOf(store, id))
      const alarm = books.get(worker)!.find((one) => one.scheduled && one.name === schedule.name)
      const { dueMs: nextMs = null, attempts = 0 } = alarm ?? {}
      found.push({ name: schedule.name, ...id, rule: schedule.rule, nextMs, attempts })
    }
  }
  return found.sort((a, b) => (a.name < b.name ? -1 : 1))
}

async function alarmsOf(
  store: Pick<Store, 'load' | 'workers'>,
  id: WorkerId,
): Promise<StoredAlarm[]> {
  const bytes = await stateBytesOf(store, id)
  if (bytes === undefined || bytes > ALARM_STATE_BYTES_MAX) return []
  const sections = new Map((await store.load(id))?.sections.map(({ name, value }) => [name, value]))
  return alarmsIn((name) => sections.get(name))
}

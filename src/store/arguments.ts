/**
 * Validates the arguments of store calls and merges the records of a commit. Calls share transactions, so a value that the
 * database rejects would fail the other calls of its batch, too.
 */
import { AriesError } from '../base/errors.ts'
import { formatWorkerId, isText, KEY_BYTES_MAX, type WorkerId } from '../base/identity.ts'
import type { ClaimRequest, CommitRecord, Epoch, JobWrite, WorkerPage } from './store.ts'

/** Longest section name in UTF-8 bytes. The name is part of a primary key. */
export const NAME_BYTES_MAX = 512
/** Maximum bytes of values in one record. PostgreSQL limits a parameter to 1 GB. */
export const RECORD_BYTES_MAX = 256 * 1024 * 1024

/** Maximum size of a job's body in UTF-8 bytes. */
const JOB_BODY_BYTES_MAX = 65_536

/** Throws `ARIES_E_BAD_REQUEST` for a class or key that the store cannot keep. */
export function checkId(id: WorkerId): void {
  for (const part of [id.class, id.key]) {
    if (part === '' || !isText(part, KEY_BYTES_MAX)) {
      throw new AriesError(
        'ARIES_E_BAD_REQUEST',
        `a worker's class and key must be 1 to ${KEY_BYTES_MAX} bytes of Unicode text without NUL`,
      )
    }
  }
}

export function checkNode(node: string): void {
  if (node === '' || !isText(node, KEY_BYTES_MAX)) refuse(`"${node.slice(0, 80)}" is not a node id`)
}

/** Incarnations, epochs, turn numbers and milliseconds. */
export function checkCount(what: string, count: number): void {
  if (!Number.isSafeInteger(count) || count < 0)
    refuse(`${what}: ${count} is not a whole number of 0 or more`)
}

export function checkAlarmRange(afterMs: number, beforeMs: number, limit: number): void {
  checkCount('afterMs', afterMs)
  checkCount('beforeMs', beforeMs)
  checkCount('limit', limit)
}

export function checkClaim(request: ClaimRequest): void {
  checkId(request.id)
  checkNode(request.node)
  checkCount('incarnation', request.incarnation)
  checkCount('epoch', request.fromEpoch)
  if (request.classVersion !== undefined) checkCount('classVersion', request.classVersion)
}

export function checkJob({ row, by }: JobWrite): void {
  checkNode(by.node)
  checkCount('incarnation', by.incarnation)
  checkCount('incarnation', row.incarnation)
  checkCount('version', row.version)
  if (row.node !== '') checkNode(row.node)
  if (!/^[a-z0-9]{1,32}$/.test(row.id)) refuse(`"${row.id.slice(0, 80)}" is not a job id`)
  if (!isText(row.body, JOB_BODY_BYTES_MAX))
    refuse(
      `the stored record of a job, which includes its arguments, is limited to ${JOB_BODY_BYTES_MAX} bytes`,
    )
}

/** Whether `name` is a valid section name. */
export function isSectionName(name: string): boolean {
  return isText(name, NAME_BYTES_MAX)
}

function checkRecord({ id, epoch, seq, version = 0, remove, set }: CommitRecord): void {
  checkId(id)
  checkCount('epoch', epoch)
  checkCount('seq', seq)
  checkCount('version', version)
  let areNamesValid = true
  let bytes = 0
  for (const name of remove) areNamesValid &&= isText(name, NAME_BYTES_MAX)
  for (const { name, value } of set) {
    areNamesValid &&= isText(name, NAME_BYTES_MAX)
    bytes += value.byteLength
  }
  if (!areNamesValid) {
    refuse(
      `${formatWorkerId(id)}: the name of a state entry is limited to ${NAME_BYTES_MAX} bytes of Unicode text without NUL`,
    )
  }
  if (bytes > RECORD_BYTES_MAX) {
    refuse(
      `${formatWorkerId(id)}: one turn changed more than ${RECORD_BYTES_MAX} bytes of state; split the change over several turns`,
    )
  }
}

/**
 * Consecutive turns of one worker in one commit, merged into one change. A section that several of them set is
 * written once. Lists of texts and numbers are copied to a thread faster than objects.
 */
export interface Change {
  readonly id: WorkerId
  readonly epoch: Epoch
  readonly firstSeq: number
  /** `firstSeq - 1` if the change only deletes the worker. */
  readonly lastSeq: number
  /** Class version that the turns set. Undefined: unchanged. */
  readonly version: number | undefined
  /** Deletes the worker after the turns. */
  readonly ends: boolean
  /** Names of sections. */
  readonly remove: readonly string[]
  readonly set: readonly string[]
  /** Offset of the first value of `set` in `Changes.values`. The others follow it. */
  readonly at: number
  /** Bytes of each value. */
  readonly sizes: readonly number[]
}

export interface Changes {
  /** At most one for each worker. */
  readonly changes: readonly Change[]
  /**
   * The values of all sections, one after the other. This buffer moves to a thread without a copy, and is one parameter
   * of a statement instead of thousands.
   */
  readonly values: Uint8Array<ArrayBuffer>
}

interface MergedChanges extends Changes {
  /** The index in `changes` for each record. -1: it does not follow the last one, and is refused. */
  readonly indexes: readonly number[]
}

interface Chain {
  readonly index: number
  readonly first: CommitRecord
  lastSeq: number
  version: number | undefined
  /** Undefined: the section is removed. */
  readonly sections: Map<string, Uint8Array | undefined>
  ends: boolean
  isBroken: boolean
}

/** Throws `ARIES_E_STORE` for a record that a database would reject. */
export function changesOf(records: readonly CommitRecord[]): MergedChanges {
  const chains = new Map<string, Chain>()
  const places: number[] = []
  for (const record of records) {
    checkRecord(record)
    const { id, epoch, seq } = record
    // Neither part can contain the separator.
    const name = `${id.class}\0${id.key}`
    let chain = chains.get(name)
    if (!chain) {
      chain = {
        index: chains.size,
        first: record,
        lastSeq: seq - 1,
        version: undefined,
        sections: new Map(),
        ends: false,
        isBroken: false,
      }
      chains.set(name, chain)
    }
    const follows = epoch === chain.first.epoch && seq === chain.lastSeq + 1
    chain.isBroken ||= !follows || chain.ends
    places.push(chain.isBroken ? -1 : chain.index)
    if (chain.isBroken) continue
    if (record.ends) {
      chain.ends = true
      continue
    }
    chain.lastSeq = seq
    chain.version = record.version ?? chain.version
    for (const section of record.remove) chain.sections.set(section, undefined)
    for (const section of record.set) chain.sections.set(section.name, section.value)
  }
  return { ...pack([...chains.values()]), indexes: places }
}

function pack(chains: readonly Chain[]): Changes {
  let bytes = 0
  for (const { sections } of chains) {
    for (const value of sections.values()) bytes += value?.byteLength ?? 0
  }
  const values = new Uint8Array(bytes)
  const changes: Change[] = []
  let end = 0
  for (const { first, lastSeq, version, ends, sections } of chains) {
    const at = end
    const remove: string[] = []
    const set: string[] = []
    const sizes: number[] = []
    for (const [name, value] of sections) {
      if (!value) {
        remove.push(name)
        continue
      }
      values.set(value, end)
      end += value.byteLength
      set.push(name)
      sizes.push(value.byteLength)
    }
    const { id, epoch, seq: firstSeq } = first
    changes.push({ id, epoch, firstSeq, lastSeq, version, ends, remove, set, at, sizes })
  }
  return { changes, values }
}

/** Sorts after all other characters, because both stores compare text as UTF-8 bytes. */
const LAST_CHARACTER = '\u{10FFFF}'
/** `prefix + AFTER_ALL_KEYS` sorts after all keys that begin with `prefix`, because it is longer than any key. */
const AFTER_ALL_KEYS = LAST_CHARACTER.repeat(KEY_BYTES_MAX / 4 + 1)

/**
 * The parameters that select the workers of a page: class and key of the first possible worker,
 * then those of an end after the last one, then those of the worker that the previous page ended
 * with, which is not selected again. Throws `ARIES_E_BAD_REQUEST`.
 */
export function pageBounds({ class: name, prefix = '', after, limit }: WorkerPage): string[] {
  checkCount('limit', limit)
  if (name !== undefined) checkId({ class: name, key: prefix || 'any' })
  else if (prefix !== '')
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      'listing workers by a prefix of their keys needs a class',
    )
  const end = name === undefined ? [LAST_CHARACTER, ''] : [name, prefix + AFTER_ALL_KEYS]
  if (after === undefined) return [name ?? '', prefix, ...end, '', '']
  checkId(after)
  if ((name ?? after.class) !== after.class || !after.key.startsWith(prefix)) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      `${formatWorkerId(after)} is not among the listed workers, so the list cannot continue after it; \`after\` must match the class and the prefix of the list`,
    )
  }
  return [after.class, after.key, ...end, after.class, after.key]
}

function refuse(message: string): never {
  throw new AriesError('ARIES_E_STORE', message)
}

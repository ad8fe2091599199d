/**
 * The owner record of a released worker has incarnation 0, which is never active, so nodes of every release take it
 * over. In place of a node it has the time at which the worker must open again, or nothing. The index of the owners thus
 * also finds the workers that are due. In place of a host it has a hash of its last node, or 0.
 */
import { hashText } from '../base/rendezvous.ts'
import { checkCount, checkId } from './arguments.ts'
import type { DueAlarm, OwnerRecord, Release } from './store.ts'

/** Nodes open a released worker up to this long before its alarm, so that it fires on time. */
export const WAKE_AHEAD_MS = 3_000

/** No id of a node begins with it. */
const MARK = '@'
const DIGITS = String(Number.MAX_SAFE_INTEGER).length

/** The text in the column `node`. Texts sort like their times. */
export function wakeText(wakeMs: number | undefined): string {
  return wakeMs === undefined ? '' : MARK + String(wakeMs).padStart(DIGITS, '0')
}

export function toDueRelease(row: Readonly<Record<string, unknown>>): DueAlarm {
  const id = { class: String(row['class']), key: String(row['key']) }
  return { id, dueMs: Number(String(row['node']).slice(MARK.length)) }
}

export function isReleased({ incarnation }: Pick<OwnerRecord, 'incarnation'>): boolean {
  return incarnation === 0
}

/** The number in the column `host`. */
export function lastNodeHash(node: string): number {
  return hashText(node) + 1
}

export function wasReleasedBy(
  record: Pick<OwnerRecord, 'incarnation' | 'host'>,
  node: string,
): boolean {
  return isReleased(record) && record.host === lastNodeHash(node)
}

export function checkRelease({ id, epoch, incarnation, wakeMs = 0 }: Release): void {
  checkId(id)
  checkCount('epoch', epoch)
  checkCount('incarnation', incarnation)
  checkCount('wakeMs', wakeMs)
}

/**
 * Notes that the fronts keep in the cluster's store, such as their certificates by ACME. Any node
 * reads and writes them for a front.
 */
import { createHash } from 'node:crypto'
import { AriesError } from '../base/errors.ts'
import type { Store } from '../store/store.ts'

/** Prefix of the notes' names in the store. It keeps fronts from changing the notes of nodes. */
const PREFIX = 'front '
/** Most notes in one call. */
export const NOTES_MAX = 1_000
const NAME_LENGTH_MAX = 1_000
const TEXT_LENGTH_MAX = 256 * 1024

/** Note name → digest of the text that the front has; empty if it has no text. */
export type KnownNotes = Readonly<Record<string, string>>
/** Note name → new text; null if the note is not in the store any more. */
export type ChangedNotes = Readonly<Record<string, string | null>>

export interface NoteChange {
  readonly name: string
  readonly text: string
  /** The text to replace. Absent: create the note. */
  readonly before?: string | undefined
}

/** Distinguishes texts, so that a front receives only the notes that have changed. */
export function digestOf(text: string | undefined): string {
  return text === undefined ? '' : createHash('sha256').update(text).digest('base64url')
}

export async function changedNotes(store: Store, known: KnownNotes): Promise<ChangedNotes> {
  const names = Object.keys(Object(known))
  if (names.length > NOTES_MAX)
    refuse(
      `a front can read at most ${NOTES_MAX} notes (its records in the store, such as ACME certificates) in one call`,
    )
  const notes = await store.notes()
  const found = names.map((name) => [name, notes.get(PREFIX + name)] as const)
  const changed = found.filter(([name, text]) => digestOf(text) !== known[name])
  return Object.fromEntries(changed.map(([name, text]) => [name, text ?? null]))
}

/**
 * Compare-and-set: returns false if the stored text is not `before`. A call may be repeated if its answer was lost.
 */
export async function changeNote(store: Store, change: NoteChange): Promise<boolean> {
  const { name, text, before } = change as { [K in keyof NoteChange]: unknown }
  if (!isText(name, NAME_LENGTH_MAX) || !isText(text, TEXT_LENGTH_MAX)) {
    refuse(
      'a front cannot save a record, such as an ACME certificate, in the store: its name or text is missing, invalid or too long',
    )
  }
  if (before !== undefined && typeof before !== 'string')
    refuse(
      'a front cannot save a record, such as an ACME certificate, in the store: the field `before` must be a text',
    )
  const full = PREFIX + name
  return (await store.note(full, text, before)) || (await store.notes()).get(full) === text
}

function isText(value: unknown, lengthMax: number): value is string {
  return typeof value === 'string' && value.length <= lengthMax && !value.includes('\0')
}

function refuse(why: string): never {
  throw new AriesError('ARIES_E_BAD_REQUEST', why)
}

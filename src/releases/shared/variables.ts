/** The rules for the variables of `aries env`, and their changes in the ledger. Pure. */
import type { Ledger } from './ledger.ts'
import { refuse } from './manifest.ts'

/** Of all names and sealed values. The ledger has to hold them twice, beside its history. */
const SEALED_BYTES_MAX = 96 * 1024

/** Sealed values by name. Null removes the variable. */
export type Edits = Readonly<Record<string, string | null>>

/** The sealed values after the edits. Throws if they are too large. */
export function edited({ variables }: Ledger, edits: Edits): Record<string, string> {
  const entries = Object.entries({ ...variables?.sealed, ...edits })
  const sealed = Object.fromEntries(
    entries.filter((each): each is [string, string] => each[1] !== null),
  )
  if (JSON.stringify(sealed).length > SEALED_BYTES_MAX)
    refuse(
      'the variables would exceed their limit of about 64 KiB in all; keep large values in files',
    )
  return sealed
}

/** Changes the variables without an attempt, as there is no code to try them with. */
export function withEdits(ledger: Ledger, id: string, edits: Edits): Ledger {
  const variables = { id, sealed: edited(ledger, edits) }
  return { ...ledger, version: ledger.version + 1, origin: ledger.origin ?? id, variables }
}

/** Seals the values anew. Returns its argument if `seal` changes none. */
export function resealed(
  ledger: Ledger,
  seal: (name: string, text: string, id: string) => string,
): Ledger {
  let next = ledger
  for (const field of ['variables', 'triedVariables'] as const) {
    const { id = '', sealed: before = {} } = ledger[field] ?? {}
    const entries = Object.entries(before).map(
      ([name, text]) => [name, seal(name, text, id)] as const,
    )
    if (entries.every(([name, text]) => text === before[name])) continue
    next = {
      ...next,
      version: ledger.version + 1,
      [field]: { id, sealed: Object.fromEntries(entries) },
    }
  }
  return next
}

/** The copies of commands, as the threads of a front know them. Each is a server of the upstream `command:NAME`. */
import type { Address } from '../../base/address.ts'
import type { TlsKey } from '../../base/keys.ts'
import type { ListedCopy } from '../../wire/copies.ts'

export interface CopyFacts extends Omit<ListedCopy, 'host' | 'port'> {
  readonly node: string
  /** Undefined: the copy runs on this machine. */
  readonly relay: (Address & { readonly key: TlsKey }) | undefined
}

/** The address is that on the machine of the copy. */
export interface CopyServer extends Address {
  readonly copy: CopyFacts
}

export interface KnownCopies {
  /** By `commandUrl`. */
  readonly servers: ReadonlyMap<string, readonly CopyServer[]>
  /** The commands that have no copy now, but will soon have one. Their requests wait. */
  readonly awaited: readonly string[]
}

export const NO_COPIES: KnownCopies = { servers: new Map(), awaited: [] }

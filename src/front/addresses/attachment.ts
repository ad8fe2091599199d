import type { VirtualAddress } from '../../config/virtual-addresses.ts'
import type { Interface, Interfaces } from './system/interfaces.ts'

/** The way in which an address gets to this machine. */
export interface Attachment {
  /** The interface that announces it, if one does. */
  readonly interface?: Interface | undefined
  /** A command that takes it has failed, or the first one still runs. So its clients may be sent elsewhere. */
  readonly isUnconfirmed?: boolean
  /** It was here, and taking it again has failed. */
  readonly isInDoubt?: boolean
  /** If so, the other fronts come first. */
  hasFailedLately?(nowMs: number): boolean
  /** Applies a changed entry of the same kind. The address stays where it is. */
  setEntry(entry: VirtualAddress, folder: string): void
  /** Call it several times a second. Returns why this front cannot hold the address. */
  check(all: Interfaces, nowMs: number): string | undefined
  /** Makes it this machine's, and tells the network. Also for an address that is here already. */
  take(): void | Promise<void>
  /** A replaced process has taken it. */
  inherit(state: Pick<Attachment, 'isUnconfirmed' | 'isInDoubt'>): void
  release(): void | Promise<void>
  /** Resolves when no `take` or `release` is running. */
  awaitCommands(): void | Promise<void>
  /** Keeps it here for this long without a `check`. */
  extend(ms: number): void
  /** Asks who else has it. */
  probe(): void
  /** The other machines that have answered. `isLower`: than the hardware address of this one. */
  strangers(): { mac: string; isLower: boolean }[]
  /** What has gone wrong lately, though the front could hold it. */
  note(nowMs: number): string | undefined
  close(): void
}

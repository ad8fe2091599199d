import type { Interfaces } from './system/interfaces.ts'

/** The way in which an address gets to this machine. */
export interface Attachment {
  /** Call it several times a second. Returns why this front cannot hold the address. */
  check(all: Interfaces, nowMs: number): string | undefined
  /** Makes it this machine's, and tells the network. Also for an address that is here already. */
  take(): void | Promise<void>
  /** A replaced process has taken it. */
  inherit(): void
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

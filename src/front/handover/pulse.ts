/** Each shard tells the keeper that it serves, because the main thread may be too busy to say so. */
import { writeSync } from 'node:fs'
import { KEEPER_FD } from './handover.ts'
import { SUPERVISOR_ENV } from './supervision.ts'

const PULSE_MS = 1_000

/** A pulse is one byte: the number of the shard. */
export function startPulses(shard: number): void {
  if (!(SUPERVISOR_ENV in process.env)) return
  const pulse = (): void => {
    try {
      writeSync(KEEPER_FD, Uint8Array.of(shard))
    } catch {
      // The keeper has ended, or does not read.
    }
  }
  pulse()
  setInterval(pulse, PULSE_MS).unref()
}

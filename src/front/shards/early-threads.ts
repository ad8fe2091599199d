import { setFlagsFromString } from 'node:v8'
import { entryUrl, YOUNG_GENERATION_MB } from '../../base/child-process.ts'
import { startEarly } from '../../base/threads.ts'
import { warmsUp } from '../../base/warm-up.ts'
import { GOSSIP_ENTRY, GOSSIP_OPTIONS } from '../../gossip/thread/gossip-ipc.ts'

export const SHARD_ENTRY = entryUrl('front/shards/shard-thread.ts')
export const SHARD_OPTIONS = {
  resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
  name: 'shard 0',
}

/**
 * V8 discards the compiled code of a thread that has been idle for some seconds, to save memory. A standby would be
 * cold when it is needed. The flags count for threads that start afterwards.
 */
const STAY_WARM = ['--no-memory-reducer', '--no-flush-bytecode', '--retain-maps-for-n-gc=1000000']

/** Starts the threads that every front has. Call it before the code of the front is imported. */
export function startFrontThreads(): void {
  if (warmsUp()) for (const flag of STAY_WARM) setFlagsFromString(flag)
  startEarly(SHARD_ENTRY, SHARD_OPTIONS)
  startEarly(GOSSIP_ENTRY, GOSSIP_OPTIONS)
}

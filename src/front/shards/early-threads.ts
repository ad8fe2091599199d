import { entryUrl, YOUNG_GENERATION_MB } from '../../base/child-process.ts'
import { startEarly } from '../../base/threads.ts'
import { GOSSIP_ENTRY, GOSSIP_OPTIONS } from '../../gossip/thread/gossip-ipc.ts'

export const SHARD_ENTRY = entryUrl('front/shards/shard-thread.ts')
export const SHARD_OPTIONS = {
  resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
  name: 'shard 0',
}

/** Starts the threads that every front has. Call it before the code of the front is imported. */
export function startFrontThreads(): void {
  startEarly(SHARD_ENTRY, SHARD_OPTIONS)
  startEarly(GOSSIP_ENTRY, GOSSIP_OPTIONS)
}

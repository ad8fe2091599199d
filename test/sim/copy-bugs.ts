import type { Bug } from './find-bug.ts'

/** Bugs to be found by the area `copies`. */
export const COPY_BUGS: readonly Bug[] = [
  {
    name: 'a count that lacks a shard passes for complete',
    file: 'front/copies/shard-counts.ts',
    in: 'sumOfShards',
    instead:
      '(original, ...args) => original(...args).then((sum) => ({ ...sum, isComplete: true }))',
  },
  {
    name: 'a copy is signalled before the fronts know that it has closed',
    file: 'node/commands/asking-fronts.ts',
    in: 'AskingFronts.haveSeen',
    instead: '() => true',
  },
  {
    name: 'a copy with stop-first does not wait for its predecessor',
    file: 'node/commands/copies.ts',
    in: 'Copies.#hasPredecessor',
    instead: '() => false',
  },
  {
    name: 'a drain relies on the copies of a node that the front does not reach',
    file: 'front/copies/node-copies.ts',
    in: 'NodeCopies.#isCurrent',
    instead: '() => true',
  },
  {
    name: 'a copy that hangs is never killed',
    file: 'node/commands/hang-watch.ts',
    in: 'HangWatch.hangs',
    instead: '() => false',
  },
  {
    name: 'a copy that works without answering is killed',
    file: 'node/commands/hang-watch.ts',
    in: 'HangWatch.onProgress',
    instead: '() => {}',
  },
]

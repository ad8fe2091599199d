/** Commits to a store as a host does, without the workers. */
import { createLogger } from '../src/base/log.ts'
import { realWorld } from '../src/base/world.ts'
import { type CommitOwner, Committer } from '../src/host/worker/turns/committer.ts'
import { openStore } from '../src/store/drivers/open.ts'
import type { CommitRecord } from '../src/store/store.ts'

const LEASE_MS = 600_000

export interface Claimed {
  readonly id: CommitRecord['id']
  readonly epoch: number
  seq: number
}

export async function openWriter(url: string, node: string) {
  const log = createLogger({ role: 'node', id: node }, 'warn')
  const store = await openStore({ log }, url)
  const incarnation = await store.register(node, LEASE_MS)
  const committer = new Committer({ store, log, clock: realWorld.clock }, { node, incarnation })
  return {
    /** Claims the worker with that number for this node. */
    async claim(i: number): Promise<Claimed> {
      const id = { class: 'bench', key: `${node}/${i}` }
      const fromEpoch = (await store.owner(id))?.epoch ?? 0
      const claimed = await store.claim({
        id,
        fromEpoch,
        node,
        incarnation,
        host: 1,
        mode: 'takeover',
      })
      if (!claimed.ok) throw new Error(`claim: ${claimed.reason}`)
      return { id, epoch: claimed.epoch, seq: claimed.seq }
    },
    /** Sets the one section of the worker. */
    commit(worker: Claimed, value: Uint8Array): Promise<void> {
      const { id, epoch } = worker
      const record = { id, epoch, seq: ++worker.seq, set: [{ name: 'value', value }], remove: [] }
      return new Promise((resolve, reject) => {
        const owner: CommitOwner = {
          dropped: false,
          sentSeq: 0,
          committed: () => resolve(),
          commitFailed: (_seq, why) =>
            reject(why === 'fenced' ? new Error('a commit was fenced') : why),
        }
        committer.submit(record, owner)
      })
    },
    close: () => store.close(),
  }
}

import t, { type Test } from 'tap'
import { realWorld } from '../../src/base/world.ts'
import type { LoadedState } from '../../src/host/worker/open-worker.ts'
import { StateReader } from '../../src/host/worker/state-reader.ts'
import type { CommitRecord, Store } from '../../src/store/store.ts'
import { storeOf } from '../helpers/store.ts'

const id = { class: 'counter', key: 'c' }

function textOf({ sections }: LoadedState): string {
  return Array.from(sections, ([, value]) => Buffer.from(value).toString()).join()
}

/** A worker of n1 with one committed turn, and a reader that counts what it reads of the store. */
async function ownedByN1(t: Test): Promise<{
  readonly store: Store
  readonly reader: StateReader
  readonly reads: () => number
  /** Resolves when the last reading has ended. */
  readonly settled: () => Promise<unknown>
  readonly commit: (seq: number) => Promise<void>
  readonly takeOver: () => Promise<{ epoch: number; from: { epoch: number; seq: number } }>
}> {
  const store = await storeOf(t)
  const incarnation = await store.register('n1', 60_000)
  const by = { id, host: 1, mode: 'takeover' } as const
  await store.claim({ ...by, node: 'n1', incarnation, fromEpoch: 0 })
  const commit = async (seq: number): Promise<void> => {
    const value = Buffer.from(`turn ${seq}`)
    const record: CommitRecord = { id, epoch: 1, seq, set: [{ name: 'a', value }], remove: [] }
    t.same(await store.commit('n1', incarnation, [record]), ['ok'])
  }
  await commit(1)
  let reads = 0
  let reading: ReturnType<Store['load']> | undefined
  const load: Store['load'] = (asked) => {
    reads++
    reading = store.load(asked)
    return reading
  }
  return {
    store,
    reader: new StateReader({
      store: { load },
      clock: realWorld.clock,
      classes: { sectionsFor: async () => new Map() },
    }),
    reads: () => reads,
    settled: async () => reading,
    commit,
    takeOver: async () => {
      await store.evict('n1', incarnation)
      const node = { node: 'n2', incarnation: await store.register('n2', 60_000) }
      const claim = await store.claim({ ...by, ...node, fromEpoch: 1 })
      if (!claim.ok) throw new Error(claim.reason)
      return { epoch: claim.epoch, from: { epoch: 1, seq: claim.seq } }
    },
  }
}

t.test('a state that was read during the claim is not read again', async (t) => {
  const { reader, reads, takeOver } = await ownedByN1(t)
  reader.readAhead(id)
  const { epoch, from } = await takeOver()
  const state = await reader.read(id, epoch, from)
  t.match(state, { epoch: 2, seq: 1 })
  t.equal(textOf(state), 'turn 1')
  t.equal(reads(), 1)
  await reader.read(id, epoch, from)
  t.equal(reads(), 2, 'it serves one opening: turns follow that change the state')
})

t.test('reads again if the last owner has committed since', async (t) => {
  const { reader, reads, settled, commit, takeOver } = await ownedByN1(t)
  reader.readAhead(id)
  await settled()
  await commit(2)
  const { epoch, from } = await takeOver()
  const state = await reader.read(id, epoch, from)
  t.match(state, { epoch: 2, seq: 2 })
  t.equal(textOf(state), 'turn 2')
  t.equal(reads(), 2)
})

t.test('an epoch that is not that of the store', async (t) => {
  const { reader, takeOver } = await ownedByN1(t)
  reader.readAhead(id)
  await takeOver()
  await t.rejects(reader.read(id, 7, undefined), { code: 'ARIES_E_FENCED' })
})

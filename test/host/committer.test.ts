import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Clock, realWorld } from '../../src/base/world.ts'
import { type CommitOwner, Committer } from '../../src/host/worker/turns/committer.ts'
import type { CommitRecord, CommitResult } from '../../src/store/store.ts'
import { log } from '../helpers/log.ts'

interface Transaction {
  readonly records: readonly CommitRecord[]
  resolve(results: CommitResult[]): void
  reject(error: Error): void
}

/** A committer whose transactions the test ends itself. */
function manual(clock: Clock = realWorld.clock): {
  committer: Committer
  transactions: Transaction[]
} {
  const transactions: Transaction[] = []
  const store = {
    commit: (_node: string, _incarnation: number, records: readonly CommitRecord[]) =>
      new Promise<CommitResult[]>((resolve, reject) =>
        transactions.push({ records, resolve, reject }),
      ),
    owner: async () => undefined,
    load: async () => undefined,
  }
  return {
    committer: new Committer({ store, log, clock }, { node: 'n1', incarnation: 1 }),
    transactions,
  }
}

const owner: CommitOwner = { dropped: false, sentSeq: 0, committed() {}, commitFailed() {} }

function record(seq: number, bytes = 1): CommitRecord {
  const set = [{ name: 'value', value: new Uint8Array(bytes) }]
  return { id: { class: 'counter', key: 'a' }, epoch: 1, seq, set, remove: [] }
}

const seqs = ({ records }: Transaction): number[] => records.map(({ seq }) => seq)
const accept = ({ records, resolve }: Transaction): void => resolve(records.map(() => 'ok'))

/** Two rounds of the event loop: the committer waits for one before it sends. */
async function rounds(): Promise<void> {
  for (let i = 0; i < 2; i++) await new Promise<void>((resolve) => void setImmediate(resolve))
}

t.test('limits a transaction to 1,000 records or 8 MB', async (t) => {
  const { committer, transactions } = manual()
  for (let seq = 1; seq <= 1_001; seq++) committer.submit(record(seq), owner)
  for (let seq = 1_002; seq <= 1_005; seq++) committer.submit(record(seq, 4 * 1024 * 1024), owner)
  for (let i = 0; i < 3; i++) {
    await rounds()
    accept(transactions[i]!)
  }
  t.same(
    transactions.map((transaction) => [seqs(transaction)[0], transaction.records.length]),
    [
      [1, 1_000],
      [1_001, 3],
      [1_004, 2],
    ],
  )
})

t.test('the store counts as lost after 2 s in which its answer could have been read', async (t) => {
  const clock = new VirtualClock()
  let blockedMs = 0
  const { committer, transactions } = manual({
    nowMs: () => clock.nowMs() + blockedMs,
    wallMs: () => clock.wallMs(),
    after: (delayMs, fire) => clock.after(delayMs, fire),
  })
  clock.runUntil(1)
  for (const seq of [1, 2]) {
    committer.submit(record(seq), owner)
    await rounds()
    blockedMs += 10_000
    clock.runUntil(clock.nowMs() + 1_900)
    t.equal(committer.outage, undefined, 'not while the event loop is blocked')
    clock.runUntil(clock.nowMs() + 400)
    t.equal(committer.outage, 'the store has not answered for 12300 ms')
    accept(transactions.at(-1)!)
    await rounds()
    t.equal(committer.outage, undefined)
  }
})

t.test('commits go on after an owner has thrown at the news of a failure', async (t) => {
  const clock = new VirtualClock()
  const { committer, transactions } = manual(clock)
  let told = 0
  const commitFailed = (): never => {
    throw new Error(`bug ${++told}`)
  }
  for (const seq of [1, 2]) committer.submit(record(seq), { ...owner, commitFailed })
  await rounds()
  transactions[0]!.reject(new Error('the disk is full'))
  await rounds()
  t.equal(told, 2)
  clock.runUntil(1_000)
  await rounds()
  accept(transactions[1]!)
  await rounds()
  t.equal(committer.outage, undefined)
  committer.submit(record(3), owner)
  await rounds()
  t.same(seqs(transactions[2]!), [3])
})

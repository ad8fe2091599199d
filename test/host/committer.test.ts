import t from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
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
function manual(
  clock: Clock = realWorld.clock,
  restartMs = 0,
): {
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
    hasManyVersions: ({ key }: WorkerId) => key === 'popular',
    restartMs,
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

t.test('other workers do not wait for a worker with many old versions', async (t) => {
  const { committer, transactions } = manual()
  const popular = { class: 'counter', key: 'popular' }
  committer.submit({ ...record(7), id: popular }, { ...owner })
  committer.submit(record(1), owner)
  await rounds()
  t.same(transactions.map(seqs), [[1], [7]])
  committer.submit({ ...record(8), id: popular }, { ...owner })
  committer.submit(record(2), owner)
  accept(transactions[0]!)
  await rounds()
  await rounds()
  t.same(transactions.map(seqs), [[1], [7], [2]])
  for (const transaction of transactions.slice(1)) accept(transaction)
})

t.test('a store that waits for the restart of its server is not lost meanwhile', async (t) => {
  const clock = new VirtualClock()
  const { committer } = manual(clock, 5_000)
  committer.submit(record(1), owner)
  await rounds()
  clock.runUntil(4_900)
  t.equal(committer.outage, undefined)
  t.ok(committer.isStalled, 'what piles up counts towards the limit of memory')
  clock.runUntil(5_300)
  t.equal(committer.outage, 'the store has not answered for 5300 ms')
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

const LARGE = 5_000_000
const names = ({ records }: Transaction): string =>
  records.map(({ id, seq }) => `${id.key}${seq}`).join(' ')

/** Submits records of one worker, and keeps what the committer says about them. */
function workerOf(committer: Committer, key: string) {
  const told: string[] = []
  const own: CommitOwner = {
    dropped: false,
    sentSeq: 0,
    committed: (seq) => told.push(`ok ${seq}`),
    commitFailed: (seq, _why, records = []) =>
      told.push(`sent ${seq} of ${records.map((each) => each.seq)}`),
  }
  let seq = 0
  const submit = (bytes = 1): void =>
    committer.submit({ ...record(++seq, bytes), id: { class: 'counter', key } }, own)
  return { told, submit }
}

t.test('small records pass large ones, but not those of their own worker', async (t) => {
  const { committer, transactions } = manual()
  const [a, b] = [workerOf(committer, 'a'), workerOf(committer, 'b')]
  const finish = async (index: number): Promise<void> => {
    accept(transactions[index]!)
    await rounds()
  }
  a.submit()
  await rounds()
  a.submit(LARGE)
  a.submit()
  b.submit()
  await rounds()
  t.strictSame(transactions.map(names), ['a1'], 'the large record waits for the one before it')
  await finish(0)
  a.submit()
  b.submit()
  await finish(1)
  await finish(3)
  t.strictSame(transactions.map(names), ['a1', 'b1', 'a2 a3', 'b2'])
  await finish(2)
  t.equal(names(transactions[4]!), 'a4')
})

t.test('a failed transaction leaves the workers of the other one alone', async (t) => {
  const clock = new VirtualClock()
  const { committer, transactions } = manual(clock)
  const [a, b] = [workerOf(committer, 'a'), workerOf(committer, 'b')]
  a.submit(LARGE)
  b.submit()
  await rounds()
  a.submit()
  b.submit()
  transactions[0]!.reject(new Error('lost'))
  await rounds()
  t.strictSame([a.told, b.told], [[], ['sent 1 of 1,2']])
  clock.runUntil(300)
  await rounds()
  transactions[1]!.reject(new Error('lost'))
  await rounds()
  t.strictSame(a.told, ['sent 1 of 1,2'])
  accept(transactions[2]!)
  await rounds()
  t.equal(committer.outage, 'lost', 'a probe from before the second failure proves nothing')
  clock.runUntil(600)
  await rounds()
  accept(transactions[3]!)
  await rounds()
  t.equal(committer.outage, undefined)
})

t.test('a long large transaction is no outage while small ones get answers', async (t) => {
  const clock = new VirtualClock()
  const { committer, transactions } = manual(clock)
  const b = workerOf(committer, 'b')
  workerOf(committer, 'a').submit(LARGE)
  await rounds()
  for (let second = 1; second <= 5; second++) {
    clock.runUntil(second * 1_000)
    t.equal(committer.outage, undefined)
    b.submit()
    await rounds()
    accept(transactions.at(-1)!)
    await rounds()
  }
  clock.runUntil(8_000)
  t.equal(committer.outage, 'the store has not answered for 8000 ms')
})

t.test('the commits of a worker with many old versions are sampled', async (t) => {
  const clock = new VirtualClock()
  const { committer, transactions } = manual(clock)
  const popular = workerOf(committer, 'popular')
  const timesAfter = async (ms: number): Promise<number[]> => {
    await rounds()
    clock.runUntil(clock.nowMs() + ms)
    accept(transactions.at(-1)!)
    await rounds()
    return committer.meter.take().outcomes.map((outcome) => outcome.ms)
  }
  popular.submit()
  t.same(await timesAfter(900), [900])
  popular.submit()
  workerOf(committer, 'a').submit(LARGE)
  await rounds()
  popular.submit()
  t.same(await timesAfter(800), [], 'with a large record')
  t.same(await timesAfter(1), [], 'behind a large record')
  popular.submit()
  t.same(await timesAfter(700), [700])
})

import t from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Clock, realWorld } from '../../src/base/world.ts'
import { type CommitOwner, Committer } from '../../src/host/worker/turns/committer.ts'
import type { CommitRecord, CommitResult } from '../../src/store/store.ts'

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
  }
  const log = createLogger({ role: 'node', id: 'test' }, 'silent')
  return {
    committer: new Committer({ store, log, clock }, { node: 'n1', incarnation: 1 }),
    transactions,
  }
}

/** Notes what the committer tells it. */
class Owner implements CommitOwner {
  dropped = false
  readonly told: string[] = []

  set sentSeq(seq: number) {
    this.told.push(`sent ${seq}`)
  }

  committed(seq: number): void {
    this.told.push(`committed ${seq}`)
  }

  commitFailed(seq: number, why: 'fenced' | Error): void {
    this.told.push(`failed ${seq}: ${why === 'fenced' ? why : why.message}`)
  }
}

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

t.test('runs one transaction at a time, and groups later records in the next', async (t) => {
  const { committer, transactions } = manual()
  const owner = new Owner()
  for (const seq of [1, 2]) committer.submit(record(seq), owner)
  await rounds()
  for (const seq of [3, 4, 5]) committer.submit(record(seq), owner)
  await rounds()
  t.same(transactions.map(seqs), [[1, 2]])
  t.same(owner.told, ['sent 1', 'sent 2'])
  accept(transactions[0]!)
  await rounds()
  t.same(transactions.map(seqs), [
    [1, 2],
    [3, 4, 5],
  ])
  transactions[1]!.resolve(['ok', 'fenced', 'fenced'])
  await rounds()
  t.same(owner.told.slice(2), [
    'committed 1',
    'committed 2',
    'sent 3',
    'sent 4',
    'sent 5',
    'committed 3',
    'failed 4: fenced',
    'failed 5: fenced',
  ])
})

t.test('limits a transaction to 1,000 records or 8 MB', async (t) => {
  const { committer, transactions } = manual()
  const owner = new Owner()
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

t.test('records of a dropped worker are not sent', async (t) => {
  const { committer, transactions } = manual()
  const [owner, dropped] = [new Owner(), new Owner()]
  committer.submit(record(1), dropped)
  committer.submit(record(2), owner)
  dropped.dropped = true
  await rounds()
  t.same(transactions.map(seqs), [[2]])
  t.same(dropped.told, [])
})

t.test('after a failed transaction, only sent records have an unknown outcome', async (t) => {
  const { committer, transactions } = manual()
  const [sent, waiting] = [new Owner(), new Owner()]
  for (const seq of [1, 2]) committer.submit(record(seq), sent)
  await rounds()
  committer.submit(record(7), waiting)
  transactions[0]!.reject(new Error('disk full'))
  await rounds()
  t.equal(sent.told[2], 'failed 2: disk full', 'the last one first')
  t.same(waiting.told, ['failed 0: disk full'])
  t.equal(committer.outage, 'disk full')
  t.equal(transactions.length, 1)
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
    committer.submit(record(seq), new Owner())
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

/** The limits of a worker that keeps its turns for the store. */
import t, { type Test } from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Clock, realWorld } from '../../src/base/world.ts'
import { Committer } from '../../src/host/worker/turns/committer.ts'
import { TurnCommits } from '../../src/host/worker/turns/turn-commits.ts'
import type { CommitRecord } from '../../src/store/store.ts'
import { log } from '../helpers/log.ts'
import { storeOf, withMethods } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { ownedWorker, worker } from '../store/helpers.ts'

const MEGABYTE = { set: [{ name: 'v', value: new Uint8Array(2 ** 20) }], remove: [] }

function commitsOf(committer: Committer, clock: Clock, id: WorkerId): TurnCommits {
  const commits: TurnCommits = new TurnCommits(
    {
      committer,
      clock,
      log,
      onFailed: () => commits.retire(),
      onWithdrawn: () => [],
      onReload: () => undefined,
    },
    { id, name: 'a', epoch: 1, seq: 0, version: 1, classVersion: 1, durability: undefined },
  )
  return commits
}

/** The store loses the connection at each commit with records. */
async function workerInDoubt(t: Test) {
  const real = await storeOf(t)
  const { node, id } = await ownedWorker(real)
  const back = Promise.withResolvers<void>()
  const store = withMethods(real, {
    commit: async (_node, _incarnation, records) => {
      if (records.length > 0) throw new Error('the connection was lost')
      await back.promise
      return []
    },
  })
  const { clock } = realWorld
  const committer = new Committer({ store, log, clock }, { node, incarnation: 1 })
  const commits = commitsOf(committer, clock, id)
  commits.submit(MEGABYTE, false)
  await until('the commit has failed', () => committer.isStoreLost)
  t.notOk(commits.dropped)
  return { commits, back }
}

t.test('a worker that goes on writing without the store is dropped', async (t) => {
  const { commits } = await workerInDoubt(t)
  for (let i = 0; i < 130; i++) commits.submit(MEGABYTE, false)
  await until('it is dropped', () => commits.dropped)
})

t.test('a record that always fails is not sent for ever', async (t) => {
  const { commits, back } = await workerInDoubt(t)
  back.resolve()
  await until('it is dropped', () => commits.dropped)
})

t.test('a worker behind a stuck large commit is dropped although others commit', async (t) => {
  const clock = new VirtualClock()
  const store = {
    commit: (_node: string, _incarnation: number, records: readonly CommitRecord[]) =>
      records[0]!.id.key === 'large'
        ? new Promise<never>(() => undefined)
        : Promise.resolve(records.map(() => 'ok' as const)),
    owner: async () => undefined,
    load: async () => undefined,
  }
  const committer = new Committer({ store, log, clock }, { node: 'n1', incarnation: 1 })
  const large = commitsOf(committer, clock, worker('large'))
  const small = commitsOf(committer, clock, worker('small'))
  large.submit(MEGABYTE, false)
  for (let second = 1; second <= 3; second++) {
    small.submit({ set: [], remove: ['v'] }, false)
    await until('the small record is committed', () => small.settled)
    clock.runUntil(second * 1_000)
  }
  t.equal(committer.outage, undefined)
  small.submit({ set: [], remove: ['v'] }, false)
  for (let i = 0; i < 130; i++) large.submit(MEGABYTE, false)
  await until('the small record is committed', () => small.settled)
  t.strictSame([large.dropped, small.dropped], [true, false])
})

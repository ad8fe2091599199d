import { mock } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import t from 'tap'
import { moveAddress } from '../../src/front/addresses/address-move.ts'

const TIMES = { drainTimeoutMs: 25_000, moveTimeoutMs: 3_000 }
const INIT = { address: '10.0.0.100', to: 'f2', term: 1, canMove: true, times: TIMES }
const RESULTS: Record<string, unknown> = {
  offer: { queueBytesMax: 1_000_000 },
  awaitResponses: 0,
  park: { ended: [], left: [] },
  commit: null,
}
const isOverdue = (): boolean => false

/** Runs a move in which the shard stops answering at that call. Resolves with the calls, and why it has failed. */
async function blockedAt(method: string): Promise<{ calls: string[]; why: string }> {
  const calls: string[] = []
  let isBlocked = false
  const call = async (name: string): Promise<unknown> => calls.push(name) && RESULTS[name]
  const port = { call, tell: call }
  const shard = {
    call: (name: string): Promise<unknown> => {
      isBlocked ||= name === method
      const answer = call(name)
      return isBlocked ? new Promise(() => {}) : answer
    },
  }
  const deps = {
    link: { port, isOpen: true },
    shards: [shard],
    abandoned: [],
    holder: port,
    isOverdue,
  }
  let why = 'it still waits'
  mock.timers.enable({ apis: ['setTimeout'] })
  moveAddress(deps as never, INIT).catch((error: Error) => {
    why = error.message
  })
  for (let second = 0; second < 60; second++) {
    await nextTurn()
    mock.timers.tick(1_000)
  }
  mock.timers.reset()
  return { calls, why }
}

for (const method of ['awaitResponses', 'shed', 'settle', 'park', 'cut', 'freeze']) {
  await t.test(
    `a move ends, and the address stays, when a shard blocks in ${method}`,
    async (t) => {
      const { calls, why } = await blockedAt(method)
      t.match(why, /^f2 did not take it: (a shard of this front|the connections did not get there)/)
      t.strictSame(calls.slice(-3), ['withdraw', 'reclaim', 'stay'])
      t.notOk(calls.includes('commit'))
    },
  )
}

t.test('slow clients that are all between two requests are not taken for gone', async (t) => {
  /** Resolves with the overtime of an optional move. Undefined: the address stays. */
  const overtimeAfter = async (slowestMs: number): Promise<number | undefined> => {
    const results: typeof RESULTS = { ...RESULTS, awaitResponses: slowestMs, isBusy: false }
    let overtimeMs: number | undefined
    const call = async (name: string, params: { overtimeMs?: number }): Promise<unknown> => {
      overtimeMs ??= params.overtimeMs
      return results[name]
    }
    const port = { call, tell: call }
    const link = { port, isOpen: true }
    const deps = { link, shards: [port], abandoned: [], inherited: [], holder: port, isOverdue }
    await moveAddress(deps as never, { ...INIT, isOptional: true })
    return overtimeMs
  }
  t.equal(await overtimeAfter(0), 0)
  t.equal(await overtimeAfter(4_000), 8_000)
  t.equal(await overtimeAfter(40_000), undefined)
})

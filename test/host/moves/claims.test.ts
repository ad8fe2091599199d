import { setImmediate as nextTurn } from 'node:timers/promises'
import t from 'tap'
import { createLogger } from '../../../src/base/log.ts'
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { MoveTarget } from '../../../src/host/moves/move-target.ts'
import { Digest } from '../../../src/host/moves/protocol/digest.ts'
import type { ToSource } from '../../../src/host/moves/protocol/messages.ts'
import { Worker } from '../../../src/worker/index.ts'

const RETRY_MS = 100

t.test('a claim that is repeated until the store answers is reported once', async (t) => {
  const clock = new VirtualClock()
  const claiming: Promise<void>[] = []
  const sent: string[] = []
  let claims = 0
  const store = {
    claim: async () => {
      if (++claims < 4) throw new Error('the store does not answer')
      return { ok: false, reason: 'fenced' }
    },
  }
  const link = {
    handlers: undefined,
    send: ({ type }: ToSource) => sent.push(type),
    end: () => undefined,
  }
  const target = new MoveTarget(
    {
      clock,
      store,
      log: createLogger({ role: 'host', id: 'n2' }, 'silent'),
      table: { has: () => false },
      classes: { load: async () => Worker, sectionsFor: async () => new Map() },
      applications: { prepare: async () => undefined, awaitPredecessor: () => undefined },
      reserve: async () => undefined,
      onEnded: () => undefined,
      onClaiming: (_id: object, over: Promise<void>) => claiming.push(over),
    } as never,
    { node: 'n2', incarnation: 1, host: 1, copyTimeoutMs: 1_000, turnBudgetMs: 1_000 },
    link as never,
  )
  const sizes = { bytes: 0, stateBytes: 0 }
  target.begin({ type: 'prepare', worker: 'c/k', from: 'n1', epoch: 7, version: 0, ...sizes })
  await nextTurn()
  const { handlers } = link as unknown as { handlers: { message(message: object): void } }
  const { count, value: digest } = new Digest()
  const past = { heapBytes: 0, badShare: 0 }
  handlers.message({ type: 'fence', seq: 0, version: 0, count, digest, sessions: [], past })
  while (claims < 4) {
    await nextTurn()
    clock.runUntil(clock.nowMs() + RETRY_MS)
  }
  await claiming[0]
  t.same(sent, ['prepared', 'failed'])
  t.equal(claiming.length, 1)
})

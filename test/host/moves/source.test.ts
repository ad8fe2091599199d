/** The time limits of a move. The simulator runs every order of its steps. */
import t from 'tap'
import type { ToSource } from '../../../src/host/moves/protocol/messages.ts'
import {
  SMALL_STATE_BYTES,
  Source,
  type SourceEffect,
} from '../../../src/host/moves/protocol/source.ts'
import { joinVersion } from '../../../src/store/class-version.ts'

const onMessage = (message: ToSource) => ({ type: 'message', message }) as const
function source(bytes: number, version = 1, target = 'n2'): Source {
  return new Source({
    worker: 'c/k',
    node: 'n1',
    host: 1,
    target,
    epoch: 7,
    bytes,
    stateBytes: bytes,
    version,
    prepareTimeoutMs: 100,
    copyTimeoutMs: 1_000,
    turnBudgetMs: 50,
    fenceTimeoutMs: 200,
    requestTimeoutMs: 3_000,
  })
}

const quiet = {
  type: 'quiet',
  fence: {
    type: 'fence',
    seq: 3,
    version: 1,
    count: 0,
    digest: 0,
    whole: [],
    sessions: [],
    past: { heapBytes: 0, badShare: 0 },
  },
} as const

t.test('a copy or a turn that takes too long names its limit', (t) => {
  for (const [bytes, why] of [
    [SMALL_STATE_BYTES + 1, 'the copy took over 1000 ms (move.copyTimeoutMs)'],
    [1, 'a turn ran on for over 50 ms (move.turnBudgetMs)'],
  ] as const) {
    const core = source(bytes)
    core.handle({ type: 'begin' }, 0)
    core.handle(onMessage({ type: 'prepared', classVersion: 0 }), 1)
    t.match(core.handle({ type: 'timer', name: 'phase' }, 9).at(-1), { result: { why } })
  }
  t.end()
})

t.test('an error names a migration that takes too long', async (t) => {
  const failure = (classVersion: number): SourceEffect | undefined => {
    const core = source(1)
    core.handle({ type: 'begin' }, 0)
    core.handle(onMessage({ type: 'prepared', classVersion }), 1)
    core.handle(quiet, 2)
    core.handle({ type: 'timer', name: 'phase' }, 3)
    return core.handle({ type: 'claimed', outcome: { ok: true, epoch: 8, seq: 3 } }, 4).at(-1)
  }
  t.match(failure(2), { result: { why: /not migrated to version 2 .*\(move\.fenceTimeoutMs\)/ } })
  t.match(failure(1), { result: { why: /^the target did not confirm .*\(move\.fenceTimeoutMs\)/ } })
})

t.test('new entries of a schema may take as long as a turn', async (t) => {
  const limitMs = (from: number, to: number): unknown => {
    const versionOf = (schemaLength: number): number => joinVersion({ version: 1, schemaLength })
    const core = source(1, versionOf(from))
    core.handle({ type: 'begin' }, 0)
    core.handle(onMessage({ type: 'prepared', classVersion: versionOf(to) }), 1)
    const [timer] = core.handle(quiet, 2)
    return timer?.do === 'timer' && timer.delayMs
  }
  t.same([limitMs(1, 1), limitMs(1, 2)], [200, 3_000])
})

t.test('tells two hosts of one node apart when the confirmation is lost', async (t) => {
  const afterClaimBy = (host: number): string | undefined => {
    const core = source(1, 1, 'n1')
    core.handle({ type: 'begin' }, 0)
    core.handle(onMessage({ type: 'prepared', classVersion: 1 }), 1)
    core.handle(quiet, 2)
    core.handle({ type: 'timer', name: 'phase' }, 3)
    const outcome = { ok: false, why: 'conflict', node: 'n1', host, epoch: 8, seq: 3 } as const
    return core.handle({ type: 'claimed', outcome }, 4)[0]?.do
  }
  t.equal(afterClaimBy(2), 'hand-over', 'the other host has the worker')
  t.equal(afterClaimBy(1), 'resume', 'its own claim was applied')
})

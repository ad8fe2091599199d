import t from 'tap'
import { Digest } from '../../../src/host/moves/protocol/digest.ts'
import type { ToTarget } from '../../../src/host/moves/protocol/messages.ts'
import { Target, type TargetEffect } from '../../../src/host/moves/protocol/target.ts'

const section = (name: string, byte: number) => ({ name, value: Uint8Array.of(byte) })
const told = (effects: readonly TargetEffect[]): string[] =>
  effects.map((effect) => (effect.do === 'send' ? `send ${effect.message.type}` : effect.do))

const PREPARE = {
  type: 'prepare',
  worker: 'c/k',
  from: 'n1',
  epoch: 7,
  bytes: 1,
  stateBytes: 1,
  version: 1,
} as const

function copying(): (message: ToTarget) => TargetEffect[] {
  const core = new Target({ node: 'n2', host: 1, limitMs: () => 1_000 })
  t.same(told(core.handle({ type: 'message', message: PREPARE }, 0)), ['timer', 'admit'])
  t.same(told(core.handle({ type: 'admitted', refusal: undefined, classVersion: 1 }, 1)), [
    'send prepared',
  ])
  return (message) => core.handle({ type: 'message', message }, 2)
}

const fence = (sections: Record<string, number>): ToTarget => {
  const digest = new Digest()
  for (const [name, byte] of Object.entries(sections)) digest.set(name, Uint8Array.of(byte))
  const { count, value } = digest
  return {
    type: 'fence',
    seq: 3,
    version: 1,
    whole: undefined,
    count,
    digest: value,
    sessions: [],
    past: { heapBytes: 0, badShare: 0 },
  }
}

t.test('sorts sections that arrive late, twice or out of order', async (t) => {
  const say = copying()
  say({ type: 'changes', seq: 3, set: [section('a', 3)], remove: ['b'] })
  say({ type: 'sections', seq: 1, set: [section('a', 1), section('b', 1), section('c', 1)] })
  say({ type: 'changes', seq: 2, set: [section('a', 2), section('b', 2)], remove: [] })
  say({ type: 'changes', seq: 3, set: [section('a', 3)], remove: ['b'] })
  t.same(told(say(fence({ a: 3, c: 1 }))), ['timer', 'claim'])
})

t.test('refuses a state with another digest', async (t) => {
  const say = copying()
  say({ type: 'sections', seq: 1, set: [section('a', 1)] })
  t.same(told(say(fence({ a: 2 }))), ['send failed', 'timer', 'end'])
  const missing = copying()
  t.same(told(missing(fence({ a: 1 }))), ['send failed', 'timer', 'end'])
})

/** A target whose class has version 3, up to what the fence of a state of `version` brings. */
function fencedAt(version: number): { core: Target; effects: TargetEffect[] } {
  const core = new Target({ node: 'n2', host: 1, limitMs: () => 1_000 })
  core.handle({ type: 'message', message: { ...PREPARE, version: 1 } }, 0)
  core.handle({ type: 'admitted', refusal: undefined, classVersion: 3 }, 1)
  const message = { ...fence({}), version } as ToTarget
  return { core, effects: core.handle({ type: 'message', message }, 2) }
}

t.test('a state that the class here is too old for is refused, also at the fence', async (t) => {
  const core = new Target({ node: 'n2', host: 1, limitMs: () => 1_000 })
  core.handle({ type: 'message', message: { ...PREPARE, version: 4 } }, 0)
  const [refused] = core.handle({ type: 'admitted', refusal: undefined, classVersion: 3 }, 1)
  t.match(refused, { message: { type: 'refused', code: 'ARIES_E_CLASS_OLDER' } })
  // The source migrated it in the meantime.
  const { effects } = fencedAt(4)
  t.match(effects[0], { message: { type: 'failed', code: 'ARIES_E_CLASS_OLDER' } })
  t.equal(effects.at(-1)?.do, 'end')
})

t.test('its node hears of the worker before the source ends the move', async (t) => {
  const outcome = { ok: true, epoch: 8, seq: 3 } as const
  const effects = fencedAt(3).core.handle({ type: 'claimed', outcome }, 3)
  t.same(told(effects), ['announce', 'send committed', 'open', 'timer', 'end'])
})

t.test('a state that cannot be migrated stays with the source', async (t) => {
  const { core } = fencedAt(2)
  const failure = { why: 'it threw', code: 'ARIES_E_MIGRATE_FAILED' } as const
  const effects = core.handle({ type: 'failed', failure }, 3)
  t.match(effects[0], { message: { type: 'failed', ...failure } })
  t.notOk(effects.some((effect) => effect.do === 'claim'))
  const gone = fencedAt(2).core
  t.same(told(gone.handle({ type: 'link-lost' }, 3)), ['timer', 'end'])
  const migrated = { sections: new Map(), changes: { set: [], remove: [] } }
  t.same(gone.handle({ type: 'migrated', migrated }, 4), [], 'a late end of migrate claims nothing')
})

import t from 'tap'
import { realWorld } from '../../../src/base/world.ts'
import { Copy } from '../../../src/host/moves/copy.ts'
import { SectionState } from '../../../src/worker/state.ts'

const VALUE = Uint8Array.of(1)
const changed = (name: string) => ({ set: [{ name, value: VALUE }], remove: [] })

t.test(
  'sends the turns of its epoch from its start to its stop, and the other sections',
  async (t) => {
    const state = new SectionState(new Map(['a', 'b'].map((name) => [name, VALUE])))
    const commits = { follow: () => undefined, unfollow: () => undefined }
    const worker = { state, commits, epoch: 3, seq: 2 }
    const events: string[] = []
    const copy = new Copy(worker as never, realWorld.clock, () => events.push('new epoch'))
    copy.onTurn(1, changed('a'))
    copy.start({
      send: ({ type, seq, set }) => events.push(`${type} ${seq} ${set.map(({ name }) => name)}`),
      drained: async () => undefined,
      hasUnsent: () => false,
    })
    copy.onTurn(2, changed('b'))
    t.ok(await copy.sendSections())
    worker.epoch++
    copy.onTurn(3, changed('a'))
    t.same(events, ['changes 2 b', 'sections 2 a', 'new epoch'])
    copy.stop()
    t.notOk(await copy.sendSections())
  },
)

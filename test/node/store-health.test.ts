/** Whether the store can take a move that may as well be left out. */
import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { StoreHealth } from '../../src/node/ownership/store-health.ts'

/** The node knows of no trouble, until a test of the store finds this. */
function takesMove(found: object, stretch = 1, refusal?: string): Promise<boolean> {
  const lease = {
    incarnation: 1,
    trouble: undefined,
    isStoreSlow: false,
    confirm: async () => Boolean(Object.assign(lease, found)),
  }
  const health = new StoreHealth({ lease, writeTest: { refusal }, clock: new VirtualClock() })
  return health.takesOptionalMove(stretch)
}

t.test('no optional move begins while the store is away, full or slow', async (t) => {
  t.equal(await takesMove({}), true)
  t.equal(await takesMove({ trouble: 'connection refused' }), false)
  t.equal(await takesMove({ incarnation: 0 }), false)
  t.equal(await takesMove({}, 1, 'the disk is full'), false)
  t.equal(await takesMove({ isStoreSlow: true }), false)
})

t.test('a starved node moves workers although the store seems slow to it', async (t) => {
  t.equal(await takesMove({ isStoreSlow: true }, 5), true)
  t.equal(await takesMove({ trouble: 'connection refused' }, 5), false)
})

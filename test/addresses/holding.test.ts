/** A front has held an address behind a dead switch port. What it hears first when the port returns is a matter of chance. */
import t from 'tap'
import { type AdvertRow, FIT, Holding, UNABLE } from '../../src/front/addresses/holding.ts'
import { TIMES } from '../../src/front/addresses/times.ts'

const address = '10.0.0.100'
const RETURN_MS = 10_000
const ROW = { address, fitness: FIT, hasYielded: false, isOnLink: false } as const
const FIRST_HEARD: Record<string, AdvertRow> = {
  'the holder, which has not heard it yet': {
    ...ROW,
    term: 1,
    claim: { term: 1, isHandedOver: false, hasClients: true },
    seesHolder: false,
  },
  'a third front, which knows a later holder': {
    ...ROW,
    term: 3,
    claim: undefined,
    seesHolder: true,
  },
}

for (const [whom, row] of Object.entries(FIRST_HEARD)) {
  t.test(`it hears ${whom}`, async (t) => {
    const { advertMs, deadMs } = TIMES.lan
    const core = new Holding('f1', TIMES.lan, 0)
    core.setAddresses([address], 0)
    core.setFitness(address, FIT, 0)
    core.inherit([{ address, term: 2, heldMs: 0 }], 0)
    const announcedMs: number[] = []
    for (let ms = 0; ms < RETURN_MS + deadMs; ms += 100) {
      if (ms === RETURN_MS) core.answered(address, 'the holder', true, ms)
      if (ms >= RETURN_MS) core.heard('f2', { rows: [row] }, ms)
      if (core.step(ms).some(({ type }) => type === 'announce')) announcedMs.push(ms - RETURN_MS)
    }
    t.same(
      announcedMs.filter((ms) => ms <= advertMs),
      [],
      'it draws no clients for a round of adverts',
    )
    t.equal(announcedMs.length, 1, 'it does if no holder responds, which may be deaf')
  })
}

t.test('a starved front keeps its address unless another one is fit to take it', async (t) => {
  const holds = (fitness: AdvertRow['fitness'], starvedHere: string[] = []): boolean => {
    const core = new Holding('f1', TIMES.lan, 0)
    core.setAddresses([address], 0)
    core.setFitness(address, FIT, 0)
    core.inherit([{ address, term: 2, heldMs: 0 }], 0)
    core.starved = starvedHere
    const row = { ...ROW, fitness, term: 2, claim: undefined, seesHolder: true }
    core.heard('f2', { rows: [row], starved: ['f1'] }, 0)
    core.step(0)
    return core.holds(address)
  }
  t.equal(holds(FIT), false)
  t.equal(holds(UNABLE), true)
  t.equal(holds(FIT, ['f2']), true, 'each finds the other starved')
})

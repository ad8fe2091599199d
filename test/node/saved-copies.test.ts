/** The numbers of copies that a node has saved for its next start. */
import { join } from 'node:path'
import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { AutoCopies, type AutoCopiesDeps } from '../../src/node/commands/auto-copies.ts'
import type { CommandCode } from '../../src/node/commands/command-code.ts'

t.test('several commands share the memory that the machine has at its start', async (t) => {
  t.capture(process, 'availableMemory', () => 2_000)
  const saved = JSON.stringify({ copies: 8, copyBytes: 100 })
  const folder = t.testdir({ 'a.scale.json': saved, 'b.scale.json': saved, 'c.scale.json': saved })
  const auto = new AutoCopies({} as AutoCopiesDeps)
  const copies = ['a', 'b', 'c'].map((name) => {
    const code = { name, names: [name], file: join(folder, name), config: {} }
    return auto.copiesOf(code as unknown as CommandCode, [])
  })
  t.strictSame(copies, [8, 2, 1])
})

t.test('the number outlasts a second start, although no copy was measured at first', async (t) => {
  const folder = t.testdir({ 'a.scale.json': JSON.stringify({ copies: 3, copyBytes: 100 }) })
  const machine = () => ({ cores: 2, cpu: 0, memoryBytes: 0, memoryBytesMax: 2 ** 30 })
  const seats = [{ isWanted: true, isReady: false, info: {} }]
  const code = { name: 'a', names: ['a'], file: join(folder, 'a'), config: {}, isAuto: true, seats }
  const all = [code as unknown as CommandCode]
  const round = { accepted: new Map([['a', all[0]!]]), all, isHeld: false, trafficOf: () => [] }
  for (const start of ['first', 'second']) {
    const auto = new AutoCopies({ machine, clock: new VirtualClock() } as never)
    t.equal(auto.copiesOf(all[0]!, []), 3, start)
    auto.step(50, round)
  }
})

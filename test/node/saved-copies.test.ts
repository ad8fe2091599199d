/** The numbers of copies that a node has saved for its next start. */
import { join } from 'node:path'
import t from 'tap'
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

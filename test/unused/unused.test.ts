import t from 'tap'
import { gaps, used } from './uses.ts'

t.test('the contract uses every setting, command, error code and exported name', async (t) => {
  const { missing, needless } = gaps()
  t.strictSame(missing, [], 'each needs a test in test/contract/')
  t.strictSame(needless, [], 'each has to leave test/unused/excused.ts')
})

t.test('only what a test does counts as a use', async (t) => {
  const helper = `import { stringify } from 'yaml'
    export const aries = (...args) => spawn('node', ['src/cli/bin.js', ...args, '--admin', address])
    export const start = ({ config }) => write(stringify({ ...config }))
    export const forgotten = () => start({ config: { front: { via: 'x' } } })`
  const test = `import { aries, start } from '../helper.ts'
    import { Worker, CallError } from 'aries'
    // aries('jobs'), ARIES_E_STORE
    class Counter extends Worker {}
    for (const calls of [{ timeoutMs: 5 }]) start({ config: { calls, pool: { threads: 0 } } })
    start({ config: { log: { level: 'warn', colour: true } }, task: './fixtures/named.ts' })
    write('cluster: a\\n', CONFIG + 'encryption: required\\n')
    aries('ps', '--all')
    aries('top', '--help')
    const words = [['kill', '--signal'], ['ARIES_E_FILE', 'ARIES_E_KEYS'], { front: { shards: 1 } }]
    t.test('ARIES_E_USAGE', () => t.notMatch(text, /ARIES_E_FENCED/))
    t.match(text, /ARIES_E_TIMEOUT|ARIES_E_NO_NODE/)
    t.equal(code, 'ARIES_E_FROZEN')`
  const fixtures = {
    'named.ts': "import type { Task } from 'aries'\nexport default task satisfies Task",
    'other.ts': "import { fromNode } from 'aries'\nexport default fromNode(app)",
  }
  const folder = t.testdir({ 'helper.ts': helper, contract: { 'a.test.ts': test, fixtures } })
  t.strictSame([...used(folder)].filter((name) => !name.includes('yaml')).toSorted(), [
    'command ps',
    'command ps --admin',
    'command ps --all',
    'error ARIES_E_FROZEN',
    'export aries Task',
    'export aries Worker',
    'map cluster',
    'setting calls',
    'setting calls.timeoutMs',
    'setting log',
    'setting pool',
  ])
})

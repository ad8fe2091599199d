import { once } from 'node:events'
import { appendFileSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { scoreRepository } from './score-repository.ts'

const repository = scoreRepository(t)

t.test('a worse heuristic and a deleted situation are listed', async (t) => {
  repository.plant({
    name: 'no rate of failures is too high',
    file: 'base/evidence.ts',
    in: 'toleratedRate',
    instead: '() => 1',
  })
  const world = join(repository.folder, 'test/simulator/trial-world.ts')
  // The new situation exists only in the checkout's simulator, and has to run on both sides.
  appendFileSync(
    world,
    "FAULTS['fails anew'] = FAULTS['fails always']; delete FAULTS['fails always']",
  )
  const file = join(repository.folder, 'scores.json')
  const args = ['--area', 'trials', '--seeds', '5', '--json', file, 'fails always', 'fails anew']
  const { code, output } = await repository.score(...args)
  t.match(output, /^worse: trials: fails anew: seconds until the verdict: from 10\.\d+ to 50\./m)
  t.match(output, /^not compared: trials: fails always: only the release has it/m)
  t.equal(code, 1)
  t.match(JSON.parse(readFileSync(file, 'utf8')), { from: 1, passes: false })
  t.same(readdirSync(repository.temporary), [])
})

t.test('Ctrl-C leaves no files behind', async (t) => {
  const child = repository.start('--area', 'trials', '--seeds', '1000')
  const closed = once(child, 'close')
  await Promise.race([once(child.stdout, 'data'), closed])
  t.equal(readdirSync(repository.temporary).length, 1)
  child.kill('SIGINT')
  t.same(await closed, [130, null])
  t.same(readdirSync(repository.temporary), [])
})

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'

t.test('simulate prints policies and ratios, and writes them', async (t) => {
  const file = join(t.testdir(), 'out.json')
  const given = ['simulate', '--scenario', 'epvm', '--seeds', '3', '--from', '7', '--quick']
  const policies = ['--policy', 'round-robin', 'e-pvm']
  const { code, stdout, stderr } = await aries([...given, ...policies, '--json', file])
  t.equal(code, 0, stderr)
  t.match(stdout, /^epvm: 6 machines, 3 seeds, \d+ jobs/)
  t.match(stdout, /\nepvm-each: 6 machines, 3 seeds/, 'the other reading beside it')
  t.match(stdout, /\ne-pvm +\d+\.\d\d/)
  t.match(stdout, /\ne-pvm \/ round-robin +\d\.\d{3} +0\.683/)
  t.notMatch(stdout, /e-mosix/)
  const { machine, rows } = JSON.parse(readFileSync(file, 'utf8'))
  t.equal(machine.node, process.version)
  t.match(rows, [
    { kind: 'policy', scenario: 'epvm', seeds: 3, policy: 'round-robin' },
    { kind: 'policy', policy: 'e-pvm', movesPerJob: 0 },
    { kind: 'ratio', policy: 'e-pvm', to: 'round-robin', published: 0.683 },
    { kind: 'policy', scenario: 'epvm-each', policy: 'round-robin' },
    { kind: 'policy', policy: 'e-pvm' },
    { kind: 'ratio', scenario: 'epvm-each', policy: 'e-pvm', published: 0.683 },
  ])
})

t.test('refuses an unknown policy or scenario, and lists the known ones', async (t) => {
  const policy = await aries(['simulate', '--policy', 'best'])
  t.equal(policy.code, 2)
  t.match(policy.stderr, /no policy best; there are round-robin, .*aries/)
  const scenario = await aries(['simulate', '--scenario', 'none'])
  t.equal(scenario.code, 78)
  t.match(scenario.stderr, /included scenarios: .*epvm/)
})

t.test('the help names every included scenario', async (t) => {
  const { stdout } = await aries(['simulate', '--help'])
  const files = readdirSync(new URL('../../../config/scenarios', import.meta.url))
  for (const file of files) t.match(stdout, file.replace('.yaml', ''))
})

t.test('a file that cannot be written is told before the work', async (t) => {
  const file = join(t.testdir(), 'none', 'out.json')
  const { code, stdout, stderr } = await aries(['simulate', '--seeds', '2', '--json', file])
  t.match({ code, stdout }, { code: 2, stdout: '' })
  t.match(stderr, /It cannot be written: ENOENT/)
})

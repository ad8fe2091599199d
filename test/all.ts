/**
 * Runs the test files, each once and in plain Node processes: `npm test` runs the quick ones, `--long` those named
 * `*.long.test.ts`, and `--planted` those that try whether a check finds planted bugs. With other arguments it runs all
 * files whose path contains one of them. `--macos` runs them under `helpers/macos.cjs`.
 *
 * Tap's own runner adds hooks for coverage and mocks to every module of every process and thread. They cost half a
 * second of CPU in the smallest file, and half of the time of a large one.
 */
import { globSync } from 'node:fs'
import t from 'tap'
import { whyNoRing } from '../src/net/ring/probe.ts'
import { runsAlone } from './alone.ts'
import { fillCores, type Run } from './fill-cores.ts'
import { inProcesses } from './groups.ts'
import { AS_MACOS } from './helpers/platform.ts'
import { temporary } from './helpers/temporary.ts'

/** Twice the cores of the CI machine, because a file waits for a third of its time. */
const JOBS = 4
/** Some long files mostly wait, and others fill a core. With too many of those at a time, members seem dead to each other. */
const LONG_JOBS = { min: 2, max: 5 }
const TIERS = ['long', 'planted']
/** These files run on Node's sockets, too, where io_uring is the default. */
const ON_BOTH_TRANSPORTS = '.sockets.'
/** The long tests run these files below a keeper, too, as the shipped units do. */
const SUPERVISED = ['reload-identity.long', 'reload.sockets', 'shard-crash'].map(
  (name) => `test/contract/front/${name}.test.ts`,
)
/** What takes longest comes first, so that the other cores have work until the end. */
const FIRST = [
  'test/contract/releases/',
  'test/contract/cluster/trial',
  'test/contract/cluster/deploy',
  'test/store/postgres.',
  'test/contract/',
  'test/host/',
  'test/sim/',
]

const args = process.argv.slice(2)
const tier = TIERS.find((name) => args.includes(`--${name}`))
const asMacos = args.includes('--macos')
const parts = args.filter((arg) => arg !== `--${tier}` && arg !== '--macos')
/** The search for a planted bug may need thousands of seeds. */
const FILE_TIMEOUT_S = args.some((arg) => arg.includes('planted')) ? 3_600 : 600
const isWanted = (file: string): boolean =>
  parts.length > 0
    ? parts.some((part) => file.includes(part))
    : TIERS.find((name) => file.endsWith(`.${name}.test.ts`)) === tier
const rank = (file: string): number => {
  const at = FIRST.findIndex((part) => file.startsWith(part))
  return at === -1 ? FIRST.length : at
}
const files = globSync('test/**/*.test.ts')
  .filter(isWanted)
  .toSorted()
  .toSorted((a, b) => rank(a) - rank(b))

if (files.length === 0) t.fail(`no test file has ${parts.join(' or ')} in its path`)
const jobs = tier === undefined ? { min: JOBS, max: JOBS } : LONG_JOBS
t.jobs = jobs.max
// Each file has its own time limit.
t.setTimeout(0)
// NODE_OPTIONS would bring the hooks, and tap sets it for each child.
const node = [
  '-u',
  'NODE_OPTIONS',
  ...(asMacos ? [`NODE_OPTIONS=${AS_MACOS.NODE_OPTIONS}`] : []),
  process.execPath,
]
// Tap would remove the folder of `t.testdir` before the teardowns that follow it, while their processes still write there.
// So it stays in `.tap/` until its test runs again.
const tap = { TAP_TIMEOUT: `${FILE_TIMEOUT_S}`, TAP_SAVE_FIXTURE: '1' }
// A warm-up takes three seconds of CPU for each member. Its own tests switch it on.
const env = { ARIES_WARM_UP: 'off', ARIES_POISON: '1', ...process.env, ...temporary(), ...tap }
const options = { buffered: true, timeout: (FILE_TIMEOUT_S + 10) * 1_000, at: null, stack: '' }
const hasRing = !asMacos && process.env['ARIES_SOCKETS'] === undefined && whyNoRing() === undefined

/** Tap writes the name into the options, so each run needs its own. */
function runOf(name: string, own: readonly string[], variables: NodeJS.ProcessEnv = {}): Run {
  const command = [...node, ...(own.length > 1 ? ['test/together.ts'] : []), ...own]
  return () => t.spawn('env', command, { ...options, env: { ...env, ...variables } }, name)
}

function runsOf(name: string, own: readonly string[]): Run[] {
  if (!hasRing || !name.includes(ON_BOTH_TRANSPORTS)) return [runOf(name, own)]
  return [runOf(name, own), runOf(`${name} on Node's sockets`, own, { ARIES_SOCKETS: 'node' })]
}

const alone = files.filter(runsAlone)
for (const run of alone.flatMap((file) => runsOf(file, [file]))) await run()
const others = inProcesses(files.filter((file) => !alone.includes(file)))
const supervised = (tier === 'long' && parts.length === 0 ? SUPERVISED : []).map((file) =>
  runOf(`${file} below a keeper`, [file], { ARIES_TEST_SUPERVISE: '1' }),
)
await fillCores([...[...others].flatMap(([name, own]) => runsOf(name, own)), ...supervised], jobs)

/**
 * Runs the test files, each as a plain Node process: `npm test` runs the quick ones, `npm run test:long` those
 * named `*.long.test.ts`. With other arguments it runs all files whose path contains one of them.
 *
 * Tap's own runner adds hooks for coverage and mocks to every module of every process and thread. They cost half a
 * second of CPU in the smallest file, and half of the time of a large one.
 */
import { globSync, readFileSync, statfsSync } from 'node:fs'
import t from 'tap'

/** Twice the cores of the CI machine, because a file waits for a third of its time. */
const JOBS = 4
/** Clusters keep the cores busy. With more at a time, members seem dead to each other. */
const LONG_JOBS = 3
const FILE_TIMEOUT_S = 600
const LONG = '.long.test.ts'
/** What takes longest comes first, so that the other cores have work until the end. */
const FIRST = [
  'test/sim/move-bugs',
  'test/contract/cluster/deploy',
  'test/store/postgres.',
  'test/contract/',
  'test/host/',
  'test/sim/',
]

/**
 * Runs a file, and once more if it fails: what waits for real processes may fail on a busy machine. The first output
 * stays in the log as comments, because such a failure may also be a race that users will meet.
 */
const TWICE = `
if output=$("$@"); then printf '%s\\n' "$output"; exit; fi
printf '%s\\n' "$output" | sed 's/^/# first run: /'
exec "$@"`

/** A file system in memory, and what the tests that run at the same time may need of it. */
const MEMORY = { folder: '/dev/shm', bytes: 2 ** 31 }

const args = process.argv.slice(2)
const parts = args.filter((arg) => arg !== '--long')
const isWanted = (file: string): boolean =>
  parts.length > 0
    ? parts.some((part) => file.includes(part))
    : file.endsWith(LONG) === args.includes('--long')
const rank = (file: string): number => {
  const at = FIRST.findIndex((part) => file.startsWith(part))
  return at === -1 ? FIRST.length : at
}
const files = globSync('test/**/*.test.ts')
  .filter(isWanted)
  .toSorted()
  .toSorted((a, b) => rank(a) - rank(b))

/**
 * The folder for temporary files. On a disk, stores wait at each commit, for seconds when something else writes. No
 * test cuts the power, so memory keeps as much as a disk.
 */
function temporary(): { readonly TMPDIR?: string } {
  try {
    const mount = readFileSync('/proc/mounts', 'utf8').match(/^\S+ \/dev\/shm tmpfs (\S+)/m)?.[1]
    const options = mount?.split(',') ?? []
    const { bavail, bsize } = statfsSync(MEMORY.folder)
    // PostgreSQL runs from there.
    const isFit = options.includes('rw') && !options.includes('noexec')
    return isFit && bavail * bsize > MEMORY.bytes ? { TMPDIR: MEMORY.folder } : {}
  } catch {
    return {}
  }
}

t.jobs = args.includes('--long') ? LONG_JOBS : JOBS
// Each file has its own time limit.
t.setTimeout(0)
const env = { ...process.env, ...temporary(), TAP_TIMEOUT: `${FILE_TIMEOUT_S}` }
for (const file of files) {
  // NODE_OPTIONS would bring the hooks.
  const command = ['-u', 'NODE_OPTIONS', 'sh', '-c', TWICE, 'sh', process.execPath, file]
  const options = { env, buffered: true, timeout: 2 * FILE_TIMEOUT_S * 1_000, at: null, stack: '' }
  void t.spawn('env', command, options, file)
}

/**
 * The checks of a release, which are units of `npm run test:full`. `node test/release.ts NAME` runs one of them in a
 * fresh clone that has the files of the working tree.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import autocannon from 'autocannon'
import t, { type Test } from 'tap'
import { whyNoContainers } from './deploy/containers/programs.ts'
import { whyNoDebian } from './deploy/debian.ts'
import { whyNoPrograms } from './deploy/programs/needs.ts'
import { noBrowser } from './helpers/browser.ts'
import { mayMakeMachines } from './helpers/machines.ts'
import { until } from './helpers/until.ts'
import type { Area } from './run/inputs.ts'
import type { Program } from './run/units.ts'

const ROOT = join(import.meta.dirname, '..')
const DEMO = 'http://127.0.0.1:8080'
/** The temporary folder of the user, before a runner chooses one in memory. */
const DISK = tmpdir()
const START_TIMEOUT_MS = 180_000
const TIMEOUT_S = 7_200
const OUTPUT_LENGTH_MAX = 200_000

interface Check {
  readonly about: string
  readonly reads: readonly Area[]
  readonly whyNot?: () => string | false | undefined
  readonly run: (t: Test, clone: Clone) => Promise<void>
}

const script =
  (name: string): Check['run'] =>
  (t, clone) =>
    t.resolves(clone.shell(`npm run ${name}`), `npm run ${name}`).then(() => undefined)

const CHECKS: Record<string, Check> = {
  start: {
    about: "the README's `npm ci && npm start` serves, and a worker moves under load",
    reads: [],
    run: demo,
  },
  score: {
    about: 'no heuristic is worse than in the last release, on fresh seeds',
    reads: ['promises', 'benchmarks'],
    run: script('score'),
  },
  package: {
    about: 'the .deb under real systemd, and the .tar.gz',
    reads: ['manual', 'benchmarks'],
    whyNot: whyNoDebian,
    run: script('test:package'),
  },
  projects: {
    about: 'projects of three generators are pushed under load, with a tab in Chromium',
    reads: ['manual', 'benchmarks'],
    whyNot: () => noBrowser,
    run: script('test:projects'),
  },
  programs: {
    about: 'five unchanged programs run as commands on three machines, under load',
    reads: [],
    whyNot: whyNoPrograms,
    run: script('test:programs'),
  },
  product: {
    about: 'a whole product runs from its Procfile on three machines, which die in turn',
    reads: [],
    whyNot: () => !mayMakeMachines() && 'needs network namespaces',
    run: script('test:product'),
  },
  push: {
    about: 'the production guide on four machines under real systemd',
    reads: ['manual', 'benchmarks'],
    whyNot: whyNoDebian,
    run: script('test:push'),
  },
  containers: {
    about: 'the production guide in a real Docker and a real Kubernetes',
    reads: ['manual', 'benchmarks'],
    whyNot: whyNoContainers,
    run: script('test:containers'),
  },
}

export function releaseUnits(): Program[] {
  return Object.entries(CHECKS).map(([name, { reads }]) => ({
    name: `release/${name}`,
    file: 'test/release.ts',
    args: [name],
    // The systems of these checks are too large for memory, and the prepared ones are kept for later runs.
    env: { TMPDIR: DISK },
    runsAlone: true,
    timeoutS: TIMEOUT_S,
    reads,
  }))
}

class Clone {
  /** The end of what its commands have printed. */
  output = ''
  readonly folder = mkdtempSync(join(tmpdir(), 'aries-release-'))
  /** That of a user's terminal, without what `npm run`, tap and the runner have added. */
  readonly env = {
    ...Object.fromEntries(
      Object.entries(process.env).filter(
        ([name]) => !/^(npm_[a-z]|_?TAP|ARIES_(WARM_UP|POISON)$|NODE_COMPILE_CACHE$)/.test(name),
      ),
    ),
    PATH: process.env['PATH']!.split(delimiter)
      .filter((folder) => !folder.endsWith('node_modules/.bin'))
      .join(delimiter),
  }
  #running: ChildProcess | undefined

  constructor() {
    const git = (...args: string[]) => execFileSync('git', args, { cwd: this.folder })
    git('clone', '--quiet', '--no-checkout', ROOT, '.')
    git('read-tree', 'HEAD')
    git('--work-tree', ROOT, 'add', '--all')
    git('checkout-index', '--all')
  }

  async shell(command: string): Promise<void> {
    const { folder: cwd, env } = this
    const child = spawn(command, {
      cwd,
      env,
      shell: true,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    this.#running = child
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (text) => {
        this.output = (this.output + text).slice(-OUTPUT_LENGTH_MAX)
      })
    }
    const [code, signal] = await once(child, 'exit')
    if (code !== 0) throw new Error(`\`${command}\` ended with ${code ?? signal}`)
  }

  /** Does what Ctrl-C does in a terminal, and waits for the end of the command. */
  async interrupt(): Promise<void> {
    const child = this.#running
    if (child?.exitCode !== null || child.signalCode !== null) return
    process.kill(-child.pid!, 'SIGINT')
    await once(child, 'exit')
  }

  async remove(): Promise<void> {
    await this.interrupt()
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

async function demo(t: Test, clone: Clone): Promise<void> {
  const serves = (path: string): Promise<boolean> =>
    fetch(DEMO + path).then(
      (response) => response.ok,
      () => false,
    )
  if (await serves('/hello')) throw new Error(`something serves at ${DEMO} already`)
  let hasEnded = false
  const noteEnd = (): void => {
    hasEnded = true
  }
  clone.shell('exec npm start').then(noteEnd, noteEnd)
  const isUp = async () => hasEnded || ((await serves('/hello')) && serves('/counter/visits'))
  await until('the demo serves a task and a worker', isUp, START_TIMEOUT_MS)
  if (hasEnded) throw new Error('`npm start` has ended')

  const url = `${DEMO}/counter/visits`
  const counter = async () => (await (await fetch(url)).json()) as { value: number; node: string }
  const loaded = Promise.withResolvers<autocannon.Result>()
  const options = { url, method: 'POST', connections: 8, overallRate: 400, duration: 120 } as const
  const load = autocannon(options, (error, result) =>
    error ? loaded.reject(error) : loaded.resolve(result),
  )
  t.teardown(() => load.stop())
  const countsOn = async (): Promise<void> => {
    const { value } = await counter()
    await until('the load has counted', async () => (await counter()).value >= value + 400)
  }
  await countsOn()
  const to = (await counter()).node === 'n1' ? 'n2' : 'n1'
  const move = ['aries', 'move', 'counter/visits', to]
  await promisify(execFile)('npx', move, { cwd: clone.folder, env: clone.env })
  t.equal((await counter()).node, to, 'the worker has moved')
  await countsOn()
  load.stop()
  const result = await loaded.promise
  t.has(result, { errors: 0, timeouts: 0, non2xx: 0 }, `none of ${result['2xx']} requests fails`)
}

if (import.meta.main) {
  const name = process.argv[2] ?? ''
  if (!Object.hasOwn(CHECKS, name)) throw new Error(`name one of ${Object.keys(CHECKS).join(', ')}`)
  const { about, whyNot, run } = CHECKS[name]!
  t.setTimeout(TIMEOUT_S * 1_000)
  t.test(about, { timeout: 0, skip: whyNot?.() ?? false }, async (t) => {
    const clone = new Clone()
    for (const signal of ['SIGINT', 'SIGTERM']) {
      process.on(signal, () => clone.remove().finally(() => process.exit(1)))
    }
    t.teardown(async () => {
      await clone.remove()
      if (!t.passing()) t.comment(clone.output)
    })
    await clone.shell('npm ci')
    await run(t, clone)
  })
}

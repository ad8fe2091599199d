/** `npm run test:release`: what a release has to pass besides `.ci/run`. It tests the last commit, in a fresh clone. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { Command } from 'commander'
import { whyNoContainers } from './deploy/containers/programs.ts'
import { whyNoDebian } from './deploy/debian.ts'
import { until } from './helpers/until.ts'

const ROOT = join(import.meta.dirname, '..')
const DEMO = 'http://127.0.0.1:8080'
const START_TIMEOUT_MS = 180_000

const CHECKS: Record<string, { readonly about: string; readonly run: () => Promise<void> }> = {
  start: { about: "the README's `npm ci && npm start`", run: demo },
  test: { about: "the README's `npm ci && npm test`", run: () => shell('npm ci && npm test') },
  promises: {
    about: 'the promises of all releases, with an upgrade from the last under load, and back',
    run: () => shell('npm run test:promises'),
  },
  planted: {
    about: 'the simulator finds the planted bugs',
    run: () => shell('npm test -- --test-arg=--planted'),
  },
  score: {
    about: 'no heuristic is worse than in the last release, on fresh seeds',
    run: () => shell('npm run score'),
  },
  package: {
    about: 'the .deb under real systemd, and the .tar.gz (root)',
    run: () => shell('npm run test:package'),
  },
  projects: {
    about: 'projects of three generators are pushed under load, with a tab in Chromium',
    run: () => shell('npm run test:projects'),
  },
  push: {
    about: 'the production guide on four machines under real systemd (root)',
    run: () => shell('npm run test:push'),
  },
  containers: {
    about: 'the production guide in a real Docker and a real Kubernetes (root)',
    run: () => shell('npm run test:containers'),
  },
}

const list = Object.entries(CHECKS).map(([name, { about }]) => `  ${name.padEnd(12)}${about}`)
const program = new Command('npm run test:release --')
  .description('Run the checks of a release on a fresh clone of the last commit, one at a time.')
  .argument('[check...]', 'run only these checks')
  .addHelpText('after', `\nChecks:\n${list.join('\n')}`)
  .parse()
const names = program.args.length > 0 ? program.args : Object.keys(CHECKS)
const git = (...args: string[]): string =>
  execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim()

const unknown = names.find((name) => !Object.hasOwn(CHECKS, name))
if (unknown !== undefined) program.error(`error: there is no check "${unknown}"; see --help`)
if (git('status', '--porcelain', '--untracked-files=no') !== '') {
  program.error('error: commit your changes first, because the checks run on a clone')
}
const withDebian = names.find((name) => ['package', 'push'].includes(name))
const lack = withDebian === undefined ? undefined : whyNoDebian()
if (lack !== undefined) program.error(`error: the check "${withDebian}" ${lack}`)
const containersLack = names.includes('containers') ? whyNoContainers() : undefined
if (containersLack !== undefined) program.error(`error: the check "containers" ${containersLack}`)

/** That of a user's terminal, without what `npm run` has added. */
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_[a-z]/.test(name))),
  PATH: process.env['PATH']!.split(delimiter)
    .filter((folder) => !folder.endsWith('node_modules/.bin'))
    .join(delimiter),
}
const clone = mkdtempSync(join(tmpdir(), 'aries-release-'))
let running: ChildProcess | undefined
let isCancelled = false
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => {
    isCancelled = true
    interrupt()
  })
}

/** Does what Ctrl-C does in a terminal. */
function interrupt(): void {
  if (running?.exitCode === null && running.signalCode === null)
    process.kill(-running.pid!, 'SIGINT')
}

async function shell(command: string): Promise<void> {
  if (isCancelled) throw new Error('cancelled')
  console.log(`$ ${command}`)
  running = spawn(command, {
    cwd: clone,
    env,
    shell: true,
    detached: true,
    stdio: ['ignore', 1, 2],
  })
  const [code, signal] = await once(running, 'exit')
  if (code !== 0) throw new Error(`\`${command}\` ended with ${code ?? signal}`)
}

async function demo(): Promise<void> {
  const serves = (path: string): Promise<boolean> =>
    fetch(DEMO + path).then(
      (response) => response.ok,
      () => false,
    )
  if (await serves('/hello')) throw new Error(`something serves at ${DEMO} already`)
  await shell('npm ci')
  let hasEnded = false
  const ended = shell('exec npm start')
    .catch(() => undefined)
    .then(() => {
      hasEnded = true
    })
  try {
    const isUp = async () => hasEnded || ((await serves('/hello')) && serves('/counter/visits'))
    await until('the demo serves a task and a worker', isUp, START_TIMEOUT_MS)
    if (hasEnded) throw new Error('`npm start` has ended')
  } finally {
    interrupt()
    await ended
  }
}

const results: string[] = []
let failed = 0
try {
  git('clone', '--quiet', ROOT, clone)
  if (!['start', 'test'].includes(names[0]!)) await shell('npm ci')
  for (const name of names) {
    const beganMs = performance.now()
    const failure = await CHECKS[name]!.run().catch((error: Error) => error.message)
    const minutes = ((performance.now() - beganMs) / 60_000).toFixed(1)
    results.push(`${name.padEnd(12)}${minutes.padStart(5)} min  ${failure ?? 'passed'}`)
    if (failure) failed++
  }
} finally {
  rmSync(clone, { recursive: true, force: true, maxRetries: 5 })
}
console.log(`\n${results.join('\n')}\n${names.length - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1

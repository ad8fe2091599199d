/**
 * `npm run test:programs`: runs unchanged programs as commands on three machines. Under load, each goes through a push, a
 * bad push, one that fails at import, a hang, a rollback, a drain, a restart and the kill of a copy.
 * Arguments choose programs.
 */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { firstIgnoreFile } from '../../../src/releases/command/ignored-files.ts'
import { Site } from '../../contract/commands/site.ts'
import { PATIENCE_MS } from '../../contract/releases/fleet.ts'
import { isAlive } from '../../helpers/exit.ts'
import { inOwnNetwork } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'
import { whyNoPrograms } from './needs.ts'
import {
  copyVersion,
  type Name,
  PROGRAMS,
  type Program,
  prepareProgram,
  type Version,
} from './programs.ts'
import { type Failure, Talkers, Visitors } from './visitors.ts'

const WEB = 8080
const TIMEOUT_MS = 30 * 60_000
/** Fronts avoid a silent copy within this time. */
const SILENT_MS = 10_000
const HINT = 'list the folders that the program writes to in `push.linkedFolders`'

const all = Object.keys(PROGRAMS) as Name[]
const names = process.argv.length > 2 ? (process.argv.slice(2) as Name[]) : all
const lack = names.every((name) => all.includes(name))
  ? whyNoPrograms()
  : `knows only ${all.join(', ')}`
if (lack !== undefined) {
  console.error(`the test of programs ${lack}`)
  process.exit(1)
}
t.setTimeout(0)
// The network of the test has no way to any registry.
for (const name of names) prepareProgram(name)
const exitCode = await inOwnNetwork()
if (exitCode !== undefined) process.exit(exitCode)

const site = await Site.open(t, [['f1', 'n1'], ['n2'], ['n3']], { NEXT_TELEMETRY_DISABLED: '1' })
const { fleet, host } = site
const url = `http://${host}:${WEB}`

function write(name: Name, version: Version, linkedFolders = ['.next/cache']): void {
  for (const file of readdirSync(fleet.project))
    if (file !== 'config') rmSync(join(fleet.project, file), { recursive: true })
  copyVersion(name, version, fleet.project)
  // As `aries init` does.
  fleet.write(firstIgnoreFile(fleet.project))
  const isNext = name === 'next'
  // A page of one release needs its scripts while the copies of another release serve, too.
  const scripts = { path: '/_next/static/*', files: '../.next/static' }
  const sticky = name === 'socket.io' && { sticky: { cookie: 'copy' } }
  site.configure({
    listeners: [{ http: `${host}:${WEB}` }],
    ...(isNext && { push: { linkedFolders } }),
    routes: [
      ...(isNext && version !== 'bad' ? [scripts] : []),
      { path: '/*', command: PROGRAMS[name].command, ...sticky },
    ],
  })
}

async function run(t: Test, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await fleet.aries(...args)
  t.comment(stderr + stdout)
  if (code !== 0) throw new Error(`aries ${args.join(' ')} has failed`)
}

async function getImage(): Promise<string> {
  const response = await fetch(`${url}/_next/image?url=%2Fphoto.png&w=64&q=75`)
  await response.arrayBuffer()
  return `${response.status} ${response.headers.get('x-nextjs-cache')}`
}

async function play(t: Test, name: Name): Promise<void> {
  const { text, bad, broken }: Program = PROGRAMS[name]
  write(name, 'one', [])
  await run(t, 'push', '--trial', '0')
  const visitors = new Visitors(url, name === 'hapi' ? '/slow' : undefined)
  const talkers = name === 'socket.io' ? new Talkers(url) : undefined
  t.teardown(async () => {
    talkers?.stop()
    await visitors.stop()
  })
  let mayFail: (failure: Failure) => boolean = () => false
  const step = (what: string, version: Version, act: (t: Test) => Promise<void>) =>
    t.test(what, { timeout: TIMEOUT_MS }, async (t) => {
      const before = visitors.requests
      await act(t)
      await site.settled(3)
      await talkers?.talk()
      t.match(await (await fetch(url)).text(), `${text[1]} ${version}`)
      const failures = visitors.take()
      t.same(
        failures.filter((each) => !mayFail(each)),
        [],
        `${failures.length} of ${visitors.requests - before} requests have failed`,
      )
    })

  await step('the first release serves', 'one', async (t) => {
    if (name !== 'next') return
    t.equal(await getImage(), '200 MISS')
    const hasHint = async () => (await fleet.aries('logs')).stdout.includes(HINT)
    await until('the log says what to do about `.next/cache`', hasHint)
  })
  await step('a push', 'two', (t) => {
    write(name, 'two')
    return run(t, 'push', '--trial', '8s')
  })
  if (name === 'next')
    await step('the linked folder keeps resized images', 'two', () =>
      until('an image comes from the cache', async () => (await getImage()) === '200 HIT'),
    )
  await step('a bad push', 'two', async (t) => {
    mayFail = ({ what }) => what.includes('/: 500 ')
    write(name, 'bad')
    const outcome = await fleet.aries('push', '--trial', '30s', '--yes')
    t.comment(outcome.stderr)
    t.match(outcome, { code: 1, stderr: bad.shown })
  })
  mayFail = () => false
  if (broken)
    await step('a push that fails at import', 'two', async (t) => {
      write(name, 'broken')
      const outcome = await fleet.aries('push', '--trial', '0', '--yes')
      t.comment(outcome.stderr)
      t.match(outcome, { code: 1, stderr: /module.* 'billing'/ })
    })
  await step('a copy hangs', 'two', async (t) => {
    const { pid } = (await site.settled(3))[1]!
    const hungMs = performance.now()
    mayFail = ({ sentMs }) => sentMs < hungMs + SILENT_MS
    process.kill(-pid, 'SIGSTOP')
    // The first clients may all wait for the hung copy.
    await sleep(SILENT_MS)
    const later = new Visitors(url)
    t.teardown(() => later.stop())
    await until('the copy is killed', () => !isAlive(pid), PATIENCE_MS)
    t.same(later.take(), [], `none of ${later.requests} later requests has failed`)
  })
  mayFail = () => false
  await step('a rollback', 'one', (t) => run(t, 'rollback'))
  await step('a drain', 'one', async (t) => {
    for (const node of ['n1', 'n2']) await run(t, 'drain', node)
    t.match(await site.settled(1), [{ node: 'n3' }])
    for (const node of ['n1', 'n2']) await run(t, 'undrain', node)
  })
  await step('a restart', 'one', async (t) => {
    await run(t, 'restart')
    await run(t, 'restart', 'f1')
  })
  await step('two copies are killed', 'one', async () => {
    const copies = (await site.settled(3)).filter(({ node }) => node !== 'n3')
    const { length } = fleet.log
    for (const { pid } of copies) process.kill(-pid, 'SIGKILL')
    const ends = (): number => fleet.log.slice(length).split('was ended by SIGKILL').length - 1
    await until('their nodes have noticed that', () => ends() >= copies.length)
    // Until then, the end of a connection may still be on its way to the front.
    const noticedMs = performance.now()
    mayFail = ({ sentMs }) => sentMs < noticedMs
  })
}

for (const name of names) await t.test(name, { timeout: TIMEOUT_MS }, (t) => play(t, name))

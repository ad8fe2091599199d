import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { getPriority, tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import t from 'tap'
import { runningProcesses } from '../../src/programs/processes.ts'
import { ReleaseFolder } from '../../src/releases/machine/folder.ts'
import { type Entry, LIMITS, nameOf, parseManifest } from '../../src/releases/shared/manifest.ts'
import { until } from '../helpers/until.ts'

// Beside other tests, a writer in a low session is slow.
process.env['ARIES_WARM_UP'] = 'off'
const root = mkdtempSync(join(tmpdir(), 'aries-releases-'))
t.teardown(() => {
  execFileSync('chmod', ['-R', 'u+w', root])
  rmSync(root, { recursive: true })
})
const folder = await ReleaseFolder.create(root, 'n1')

const file = (path: string, text: string): Entry => [
  path,
  'file',
  text.length,
  hash('sha256', text),
]
const link = (path: string, target: string): Entry => [path, 'link', 0, target]
const directory = (path: string): Entry => [path, 'folder', 0, '']
const textOf = (entries: readonly unknown[]): Buffer =>
  Buffer.from(
    JSON.stringify({ config: 'aries.yaml', entries: [file('aries.yaml', 'config'), ...entries] }),
  )
const stream = (...texts: string[]): Readable =>
  Readable.from(texts.map((text) => Buffer.from(text)))

t.test('a manifest cannot leave its folder', async (t) => {
  const cases: [readonly unknown[], RegExp][] = [
    [[file('../a', '')], /not within/],
    [[file('/a', '')], /not within/],
    [[directory('a'), file('a/../../b', '')], /not within/],
    [[link('a', '.'), file('a/b', '')], /not within/],
    [[link('a', '..')], /leads out/],
    [[link('a', '/etc')], /leads out/],
    [[link('a', '.'), link('b', 'a/..')], /leads out/],
    [[link('a', '.'), directory('a')], /twice/],
    [[file('a'.repeat(1_025), '')], /longer than 1024/],
    [[['a', 'file', 0, '../../a']], /malformed/],
    [[['a', 'file', LIMITS.bytes, hash('sha256', '')]], /at most 4 GiB/],
    [Array.from({ length: LIMITS.entries }, (_, i) => directory(`${i}`)), /at most 200000/],
  ]
  for (const [entries, message] of cases) {
    const text = textOf(entries)
    t.throws(() => parseManifest(text, nameOf(text)), { code: 'ARIES_E_RELEASE_REFUSED', message })
  }
  t.throws(() => parseManifest(textOf([]), '0'.repeat(16)), /does not have the hash/)
  t.throws(() => folder.pathOf('../a'), /not the name of a release/)
})

t.test('only a complete release with the right hashes appears', async (t) => {
  const text = textOf([
    directory('a'),
    file('a/empty', ''),
    file('a/one', 'same'),
    file('two', 'same'),
    link('b', 'a'),
  ])
  const release = nameOf(text)
  const offer = () => folder.offer(release, Readable.from([text]))
  const broken = new Readable({
    read() {
      this.destroy(new Error('the connection is lost'))
    },
  })
  t.same(await offer(), { missing: [0, 2, 3] })
  await t.rejects(
    folder.fill(release, stream('config', 'sane')),
    /a\/one has arrived with a wrong hash/,
  )
  await offer()
  await t.rejects(
    folder.fill(release, stream('config', 'sa')),
    /has ended while a\/one was being sent/,
  )
  await t.rejects(folder.fill(release, stream('me')), /were not offered/)
  await offer()
  await folder.fill(release, broken)
  t.notOk(folder.has(release))
  t.same(readdirSync(join(folder.path, 'objects')), [])

  await offer()
  await folder.fill(release, stream('con', 'fig'))
  await folder.fill(release, stream('same'))
  const path = folder.pathOf(release)
  t.equal(readFileSync(join(path, 'b/one'), 'utf8'), 'same')
  t.equal(statSync(join(path, 'two')).ino, statSync(join(path, 'a/one')).ino)
  for (const each of ['.', 'a', 'two'])
    t.equal(statSync(join(path, each)).mode & 0o222, 0, `${each} is read-only`)
  t.same(await offer(), {})

  const ledger = { version: 1, kept: [], history: [] }
  await folder.write({ ledger, local: {}, inUse: [release] })
  await folder.deleteUnused()
  t.ok(folder.has(release), 'a release in use stays')
  await folder.write({ ledger, local: {}, inUse: [] })
  await folder.deleteUnused()
  t.same([folder.has(release), readdirSync(join(folder.path, 'objects'))], [false, []])
})

t.test('a member that was removed long ago does not decide what the others start', async (t) => {
  const [first, second, third] = ['1', '2', '3'].map((digit) => digit.repeat(16))
  const write = async (member: string, served: string, kept: string[]) => {
    const own = await ReleaseFolder.create(join(root, 'shared'), member)
    mkdirSync(own.pathOf(served))
    const ledger = {
      version: kept.length,
      accepted: kept[0],
      kept: kept.map((release) => ({ release })),
      history: [],
    }
    await own.write({ ledger, local: { accepted: served }, inUse: [] })
    return own
  }
  await write('removed', first!, [first!])
  // It has heard of the third release, and has died before it had the files.
  const own = await write('n1', second!, [third!, second!, first!])
  t.same((await own.record()).local, { accepted: second })
})

t.test('after a failed flush of the file system, no later one is trusted', async (t) => {
  const calls = join(root, 'calls')
  writeFileSync(join(root, 'sync'), `#!/bin/sh\necho call >> ${calls}\nexit 1\n`, { mode: 0o755 })
  const { PATH } = process.env
  process.env['PATH'] = `${root}:${PATH}`
  t.teardown(() => {
    process.env['PATH'] = PATH
  })
  const large = 'a'.repeat(3 * 1024 ** 2)
  const text = textOf([file('large', large), file('last', 'last')])
  const release = nameOf(text)
  const other = await ReleaseFolder.create(join(root, 'other'), 'n1')
  await other.offer(release, Readable.from([text]))
  await other.fill(release, stream('config', large))
  await other.fill(release, stream('last'))
  t.ok(other.has(release), 'each file is flushed instead')
  t.equal(readFileSync(calls, 'utf8'), 'call\n')
})

const lowers = { skip: process.platform !== 'linux' || getPriority() >= 10 }

t.test('the writer has a session and a low priority, unless it is urgent', lowers, async (t) => {
  const own = await ReleaseFolder.create(join(root, 'paced'), 'n1')
  const text = textOf([])
  const writer = () =>
    runningProcesses().find(({ pid, parent, session }) => parent === process.pid && session === pid)
  for (const isUrgent of [false, true]) {
    own.isUrgent = () => isUrgent
    const manifest = new PassThrough()
    t.teardown(() => void manifest.destroy())
    const offered = own.offer(nameOf(text), manifest)
    await until('the writer runs', () => writer() !== undefined, 20_000)
    t.equal(getPriority(writer()!.pid), isUrgent ? getPriority() : 10)
    manifest.end(text)
    await offered
  }
})

import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { pack } from '../../src/releases/command/pack.ts'
import { readProjectSettings } from '../../src/releases/command/project-settings.ts'
import { changedFile, Draft, prepareSpare } from '../../src/releases/machine/disk.ts'
import { ReleaseFolder } from '../../src/releases/machine/folder.ts'
import { Objects } from '../../src/releases/machine/objects.ts'
import { deleteReleases, retire } from '../../src/releases/machine/room.ts'
import { FileMemo } from '../../src/releases/shared/file-memo.ts'
import { EMPTY_LEDGER } from '../../src/releases/shared/ledger.ts'
import { changesOf, type Entry, nameOf, withoutCommon } from '../../src/releases/shared/manifest.ts'
import { patched, patchOf } from '../../src/releases/shared/manifest-patch.ts'

// The suite's temporary folder may be in memory, where no file is remembered.
const root = fs.mkdtempSync('/var/tmp/aries-large-')
t.teardown(() => {
  execFileSync('chmod', ['-R', 'u+w', root])
  fs.rmSync(root, { recursive: true })
})

let seed = 1
function below(limit: number): number {
  seed = (seed * 48_271) % 2_147_483_647
  return seed % limit
}

const contents = new Map<string, string>()
function file(path: string, text: string, kind: Entry[1] = 'file'): Entry {
  contents.set(hash('sha256', text), text)
  return [path, kind, text.length, hash('sha256', text)]
}

/** Few names and contents, so that each path has each kind in turn. */
function anyEntries(parent = '', depth = 3): Entry[] {
  return ['a', 'a-b', 'b"],[', 'ü'].flatMap((name): Entry[] => {
    const path = parent + name
    const choice = below(6)
    if (choice === 0) return []
    if (choice === 1) return [[path, 'link', 0, `target${below(2)}`]]
    if (choice > 3 && depth > 0)
      return [[path, 'folder', 0, ''], ...anyEntries(`${path}/`, depth - 1)]
    return [file(path, 'x'.repeat(below(4)), below(2) ? 'file' : 'program')]
  })
}
const anyManifest = () => ({ config: 'c', entries: [...anyEntries(), file('c', `${below(1e6)}`)] })

t.test('a patch and a list of changes are right for any two manifests', async (t) => {
  for (let i = 0; i < 300; i++) {
    const [before, after] = [anyManifest(), anyManifest()]
    const [base, text] = [Buffer.from(JSON.stringify(before)), Buffer.from(JSON.stringify(after))]
    const files = after.entries.filter(([, kind]) => kind !== 'folder')
    const old = new Set(before.entries.map(String))
    const { added, changed } = changesOf(before, after)
    const expected = files.filter((each) => !old.has(String(each))).map(([path]) => path)
    if (!patched(base, patchOf(base, text), nameOf(text))?.equals(text)) t.fail(`patch ${i}`)
    if (String([...added, ...changed].sort()) !== String(expected.sort())) t.fail(`changes ${i}`)
  }
  const entries = Array.from({ length: 1_000 }, (_, i) => file(`f${i}`, `${i}`))
  const base = Buffer.from(JSON.stringify(entries))
  const text = Buffer.from(JSON.stringify(entries.with(5, file('f5', '')).toSpliced(900, 9)))
  t.ok(patchOf(base, text).length < 200)
  t.equal(patched(base.subarray(1), patchOf(base, text), nameOf(text)), undefined)
})

t.test('two long manifests have the same changes without their common entries', async (t) => {
  const entries = Array.from({ length: 10_000 }, (_, i) => file(`ü${i}00"],[`, `${i}`))
  for (let i = 0; i < 20; i++) {
    const changed = entries.toSpliced(below(10_000), below(600), file('new', ''))
    for (const at of [0, below(9_000), -1]) changed.splice(at, 1, file(changed.at(at)![0], 'x'))
    const before = { config: 'c', entries }
    const after = { config: 'c', entries: changed }
    const rests = withoutCommon(
      Buffer.from(JSON.stringify(before)),
      Buffer.from(JSON.stringify(after)),
    )
    const [old, now] = rests.map((text) => JSON.parse(text))
    t.equal(JSON.stringify(changesOf(old, now)), JSON.stringify(changesOf(before, after)))
    t.ok(now.entries.length < 5_000)
  }
})

t.test('a release that is made from the folder of another has only its own entries', async (t) => {
  const folder = join(root, 'releases')
  fs.mkdirSync(folder)
  const objects = () => new Objects(folder, 'id')
  for (let i = 0; i < 12; i++) {
    const manifest = { ...anyManifest(), linked: [`uploads${i % 2}`] }
    const text = Buffer.from(JSON.stringify(manifest))
    const release = nameOf(text)
    const draft = new Draft(folder, 'n1', release, objects())
    const { missing = [] } = draft.begin(text, [], true)
    t.notOk(fs.existsSync(join(folder, 'spare')))
    const sent = missing.map((at) => Buffer.from(contents.get(manifest.entries[at]![3])!))
    await draft.fill(Readable.from(sent))
    const path = join(folder, release)
    t.equal(changedFile(folder, release, new Objects(folder, 'reads all')), undefined)
    t.same(
      fs.readdirSync(path, { recursive: true, encoding: 'utf8' }).sort(),
      [...manifest.entries.map(([name]) => name), ...manifest.linked].sort(),
    )
    const modes = { folder: 0o555, program: 0o555, file: 0o444, link: undefined }
    const wrong = manifest.entries.filter(
      ([name, kind]) => modes[kind] && (fs.statSync(join(path, name)).mode & 0o777) !== modes[kind],
    )
    t.same(wrong, [])
    if (i % 2) await prepareSpare(folder, 'n1', release, objects())
    else {
      retire(folder, release)
      deleteReleases(folder, [release])
    }
    t.ok(fs.existsSync(join(folder, 'spare')))
  }
})

t.test('a file is not remembered while it could change without new times', async (t) => {
  const path = join(root, 'file')
  fs.writeFileSync(path, Buffer.alloc(10_000_000))
  const stats = fs.statSync(path)
  const isRemembered = (ageMs: number, quietMs = 0): boolean => {
    const memo = new FileMemo<true>('', undefined, quietMs)
    memo.set('file', path, stats, stats.ctimeMs + ageMs, true)
    return memo.get('file', path) === true
  }
  t.notOk(isRemembered(-5_000), 'the clock was set back')
  t.notOk(isRemembered(1), 'the clock has not ticked')
  t.notOk(isRemembered(100), 'the write may still run')
  t.ok(isRemembered(5_000))
  t.notOk(isRemembered(5_000, 60_000), 'a program may have mapped it')
  t.ok(isRemembered(90_000, 60_000))
})

t.test('a spare folder that a crash has left unfinished goes with the next offer', async (t) => {
  const folder = join(root, 'crashed')
  fs.mkdirSync(join(folder, 'spare-n1/public'), { recursive: true })
  const text = Buffer.from(JSON.stringify(anyManifest()))
  new Draft(folder, 'n1', nameOf(text), new Objects(folder, 'id')).begin(text, [], true)
  t.notOk(fs.existsSync(join(folder, 'spare-n1')))
})

const skip = spawnSync('python3', ['-V']).status !== 0 && 'it needs Python'
t.test('a file that changes through a memory mapping is read again', { skip }, async (t) => {
  const project = join(root, 'project')
  fs.mkdirSync(project)
  fs.writeFileSync(join(project, 'aries.yaml'), 'listeners: [{ http: 8080 }]')
  fs.writeFileSync(join(project, 'index.db'), Buffer.alloc(17_000_000))
  process.env['XDG_CACHE_HOME'] = join(root, 'cache')
  const script = `import mmap, os, sys
mapping = mmap.mmap(os.open('index.db', os.O_RDWR), 0)
for line in sys.stdin.buffer:
  mapping[:4] = line
  print(flush=True)`
  const writer = spawn('python3', ['-c', script], { cwd: project })
  t.teardown(() => void writer.stdin.end())
  const settings = await readProjectSettings(join(project, 'aries.yaml'))
  const releaseWith = async (line: string): Promise<string> => {
    writer.stdin.write(line)
    await once(writer.stdout, 'data')
    // Longer than any `write` of this file takes.
    await sleep(500)
    const packed = pack(settings, [])
    packed.remember()
    return packed.release
  }
  t.not(await releaseWith('one\n'), await releaseWith('two\n'))
})

const unshare = ['--map-root-user', '--mount', 'sh', '-c']
// ext4 needs a block for a folder, and tmpfs only an inode.
const MOUNT = 'mount -t tmpfs -o size=40m,nr_inodes=50 tmpfs "$0" && cd "$0" && exec "$@"'
const onSmallDisk = (...command: string[]) =>
  spawnSync('unshare', [...unshare, MOUNT, root, ...command], { encoding: 'utf8' })
const cannotMount = onSmallDisk('true').status !== 0 && 'this user may not mount a file system'
t.test(
  'old releases give way on a disk without room for a folder',
  { skip: cannotMount },
  async (t) => {
    const text = JSON.stringify({ config: 'c', entries: [file('c', 'new')] })
    const old = '0'.repeat(16)
    const module = (name: string) => import.meta.resolve(`../../src/releases/machine/${name}.ts`)
    const script = `import * as fs from 'node:fs'
import { Draft } from '${module('disk')}'
import { Objects } from '${module('objects')}'
for (const name of ['objects', '${old}', '${old}/a', '${old}/b']) fs.mkdirSync(name)
fs.writeFileSync('objects/${'0'.repeat(64)}', Buffer.alloc(30e6))
fs.linkSync('objects/${'0'.repeat(64)}', '${old}/c')
fs.writeFileSync('${old}.manifest', JSON.stringify({ entries: [['c', 'file', 30e6, '${'0'.repeat(64)}']] }))
while (fs.statfsSync('.').ffree > 0) fs.mkdtempSync('other')
new Draft('.', 'n1', '${nameOf(text)}', new Objects('.', 'id')).begin(Buffer.from('${text}'), ['${old}'], true)`
    t.match(onSmallDisk(process.execPath, '--input-type=module', '-e', script), { status: 0 })
  },
)

for (const [size, bytes] of Object.entries({ small: 1, large: 17e6 })) {
  t.test(`the contents of a deleted release leave the disk beside a ${size} one`, async (t) => {
    const folder = await ReleaseFolder.create(join(root, size), 'n1')
    const send = async (content: string): Promise<string> => {
      const text = JSON.stringify({ config: 'c', entries: [file('c', content)] })
      await folder.offer(nameOf(text), Readable.from([text]))
      await folder.fill(nameOf(text), Readable.from([content]))
      return nameOf(text)
    }
    await send('d'.repeat(20e6))
    const accepted = await send('a'.repeat(bytes))
    const ledger = { ...EMPTY_LEDGER, accepted }
    await folder.deleteUnused({ ledger, local: { accepted }, inUse: [] })
    await folder.prepareSpare(ledger)
    await folder.prepareSpare(ledger)
    t.equal(String(execFileSync('find', [folder.path, '-size', '20000000c'])), '')
    t.equal(fs.existsSync(join(folder.path, 'spare')), size === 'large')
  })
}

/** `aries backup-here`: what a machine does for its timer, for `aries backup`, and for `aries setup --restore`. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { userInfo } from 'node:os'
import { basename, dirname, join, relative } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { pipeline } from 'node:stream/promises'
import { parseDocument } from 'yaml'
import { bytes } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { temporaryFolder } from '../../base/files.ts'
import { createLogger } from '../../base/log.ts'
import { VERSION } from '../../base/version.ts'
import type { Config } from '../../config/schema.ts'
import { serviceUserOf } from '../../config/service.ts'
import { sqliteFile } from '../../config/store.ts'
import { storeInUse } from '../../node/ownership/store-move.ts'
import { becomeUser } from '../check/become-user.ts'
import { loadServedConfig, releasesCode } from '../members/releases.ts'
import { type ConfigOptions, configFileOf } from '../terminal/options.ts'
import { print } from '../terminal/output.ts'
import { decrypted, encrypted, type Head, splitLine } from './file.ts'

const DAYS_KEPT = 7
const DAILY = /^\d{4}-\d\d-\d\d\.db$/
/** A copy leaves so much of its disk to the store, which may be on the same one. */
const SPARE_BYTES = 256 * 2 ** 20
const BUSY_MS = 30_000
/** Where the data of a PostgreSQL is restored, below `releases.folder`. */
const RESTORED_STORE = '.aries/aries.db'

export async function backupHere(
  job: 'daily' | 'send' | 'restore',
  folder: string,
  options: ConfigOptions,
): Promise<void> {
  const file = configFileOf(options)
  // The code of the site can place links in these folders, which root must not follow.
  const user = serviceUserOf(file)
  if (user !== undefined && !becomeUser(user) && job === 'send' && userInfo().username !== user)
    return sendAs(user, file)
  process.umask(0o027)
  if (job === 'restore') return restore(folder)
  const config = await loadServedConfig(file, {}).catch((error: AriesError) => {
    if (error.code !== 'ARIES_E_NO_TARGET') throw error
    return undefined
  })
  if (job === 'daily') return print(await keepDaily(config && (await storeOf(config)), folder))
  if (config?.release !== undefined && config.keyFile !== undefined) return send(config, file)
  throw new AriesError('ARIES_E_USAGE', 'there is nothing to back up before the first push')
}

/** Only the service reads the store. Set-up lets its group run this one command with sudo. */
function sendAs(user: string, file: string): void {
  const command = ['/usr/bin/aries', 'backup-here', 'send', '--config', file]
  const { status, error } = spawnSync('sudo', ['-n', '-u', user, ...command], { stdio: 'inherit' })
  if (error) throw new AriesError('ARIES_E_USAGE', 'log in as root, or install sudo on the machine')
  process.exit(status ?? 1)
}

/** Undefined: there is none yet, or it is a database that the project names, which a restore goes on using. */
async function storeOf(config: Config): Promise<string | undefined> {
  const store = await storeInUse(config)
  const file = sqliteFile(store)
  return (file === undefined ? config.hasMachineStore : fs.existsSync(file)) ? store : undefined
}

/** Resolves with its report. */
async function keepDaily(store: string | undefined, folder: string): Promise<string> {
  if (store === undefined) return 'this machine has no store'
  const name = `${new Date().toISOString().slice(0, 10)}.db`
  const draft = join(folder, 'draft')
  const kept = (): string[] =>
    fs
      .globSync('*', { cwd: folder })
      .filter((each) => DAILY.test(each))
      .toSorted()
  fs.rmSync(draft, { force: true })
  await copyStore(
    store,
    draft,
    kept()
      .slice(0, -1)
      .map((old) => join(folder, old)),
  )
  execFileSync('sync', [draft])
  fs.renameSync(draft, join(folder, name))
  for (const old of kept().slice(0, -DAYS_KEPT)) fs.rmSync(join(folder, old))
  return `${join(folder, name)} has the store`
}

/** Deletes the first files of `spare`, as far as that is needed, and none if it would not be enough. */
function makeRoom(size: number, folder: string, spare: readonly string[]): void {
  const { bavail, bsize } = fs.statfsSync(folder)
  let lacking = size + SPARE_BYTES - bavail * bsize
  const doomed: string[] = []
  while (lacking > 0) {
    const oldest = spare[doomed.length]
    if (oldest === undefined)
      throw new AriesError(
        'ARIES_E_FILE',
        `a copy of the store needs ${bytes(lacking)} more on the disk of ${folder}; delete files, or enlarge the disk`,
      )
    doomed.push(oldest)
    lacking -= fs.statSync(oldest).size
  }
  for (const file of doomed) fs.rmSync(file)
}

/** Writes its state at one moment to an SQLite file, while the nodes write. */
async function copyStore(store: string, to: string, spare: readonly string[] = []): Promise<void> {
  const checkRoom = (size: number): void => makeRoom(size, dirname(to), spare)
  const file = sqliteFile(store)
  if (file === undefined) {
    const { dumpStore } = await import('../../store/drivers/transfer/dump.ts')
    const log = createLogger({ role: 'node', id: 'backup' }, 'silent')
    return dumpStore(log, { url: store, file: to }, checkRoom)
  }
  checkRoom(fs.statSync(file).size)
  using db = new DatabaseSync(file, { readOnly: true, timeout: BUSY_MS })
  fs.writeFileSync(to, '', { mode: 0o600 })
  db.prepare('VACUUM INTO ?').run(to)
}

/**
 * The archive has `aries.key`, `releases/`, `store.db`, its place in `store.path`, and in `settings/` the files beside the
 * configuration of the machine, such as its variables.
 */
async function send(config: Config, machineFile: string): Promise<void> {
  const { line: passphrase } = await splitLine(process.stdin)
  const { folder } = config.releases!
  using work = fs.mkdtempDisposableSync(join(temporaryFolder(), 'aries-backup-'))
  const store = await storeOf(config)
  const head: Head = {
    ariesBackup: 1,
    cluster: config.map.cluster,
    version: VERSION,
    arch: process.arch,
    takenAt: new Date().toISOString(),
    release: config.release!,
    hasStore: store !== undefined,
  }
  const key = fs.readFileSync(config.keyFile!, 'utf8')
  fs.writeFileSync(join(work.path, 'aries.key'), key)
  copySettings(dirname(machineFile), join(work.path, 'settings'))
  if (store !== undefined) {
    await copyStore(store, join(work.path, 'store.db'))
    const file = sqliteFile(store) ?? join(folder, RESTORED_STORE)
    fs.writeFileSync(join(work.path, 'store.path'), relative(folder, file))
    // A restore gives one machine with SQLite, which can grow again.
    if (sqliteFile(config.store) === undefined) {
      const copy = join(work.path, 'settings', basename(machineFile))
      const settings = parseDocument(fs.readFileSync(copy, 'utf8'))
      settings.set('store', `sqlite:${relative(dirname(machineFile), file)}`)
      fs.writeFileSync(copy, String(settings))
    }
  }
  // After the store, so that no push is known to the store alone.
  const releases = await (await (await releasesCode()).backup()).neededFiles(folder)
  const args = [
    '-czf',
    '-',
    '-C',
    work.path,
    ...fs.readdirSync(work.path),
    '-C',
    folder,
    ...releases,
  ]
  const tar = spawn('tar', args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const [[code]] = await Promise.all([
    once(tar, 'close'),
    pipeline(encrypted(head, tar.stdout, passphrase), process.stdout, { end: false }),
  ])
  if (code !== 0 || fs.readFileSync(config.keyFile!, 'utf8') !== key)
    throw new AriesError(
      'ARIES_E_FILE',
      'files could not be read, or a push or a new key has changed them; try again',
    )
}

/** What the service cannot read, it does not need. Set-up writes the cluster file, the key and its own marks. */
function copySettings(from: string, to: string): void {
  const others = ['cluster.yaml', 'aries.key', 'set-up'].map((name) => join(from, name))
  const filter = (path: string): boolean => {
    try {
      fs.accessSync(path, fs.constants.R_OK)
      return !others.includes(path)
    } catch {
      return false
    }
  }
  fs.cpSync(from, to, { recursive: true, dereference: true, filter })
}

/** No member may run. Nothing is replaced before all of the backup has arrived. Root takes the settings from `restored/`. */
async function restore(folder: string): Promise<void> {
  const { line: passphrase, rest } = await splitLine(process.stdin)
  const draft = join(folder, 'restored')
  removeTree(draft)
  fs.mkdirSync(draft, 0o700)
  const tar = spawn('tar', ['-xzpf', '-', '-C', draft], { stdio: ['pipe', 'ignore', 'inherit'] })
  const ended = once(tar, 'close')
  try {
    await pipeline(decrypted(rest, passphrase), tar.stdin)
    if ((await ended)[0] !== 0) throw new AriesError('ARIES_E_FILE', `${draft} cannot be written`)
  } catch (error) {
    await ended
    removeTree(draft)
    throw error
  }
  const move = (name: string, to = join(folder, name)): void => {
    removeTree(to)
    fs.renameSync(join(draft, name), to)
  }
  fs.renameSync(join(draft, 'aries.key'), join(folder, 'aries.key'))
  if (fs.existsSync(join(draft, 'store.db'))) {
    const store = join(folder, fs.readFileSync(join(draft, 'store.path'), 'utf8'))
    fs.mkdirSync(dirname(store), { recursive: true })
    for (const log of ['-wal', '-shm']) fs.rmSync(store + log, { force: true })
    move('store.db', store)
  }
  move('releases')
}

/** The folders of a release are read-only. */
function removeTree(path: string): void {
  if (fs.existsSync(path)) execFileSync('chmod', ['-R', 'u+w', path])
  fs.rmSync(path, { recursive: true, force: true })
}

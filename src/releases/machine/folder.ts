/** The folder `releases/` of a machine, which its members share. */
import { hash, randomUUID } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import {
  link,
  mkdir,
  open,
  readdir,
  readFile,
  readlink,
  realpath,
  rename,
  rm,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises'
import { basename, dirname, join, relative, sep } from 'node:path'
import type { Readable } from 'node:stream'
import { z } from 'zod'
import { entryUrl } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import { reasonOf } from '../../base/files.ts'
import { warmsUp } from '../../base/warm-up.ts'
import {
  choiceSchema,
  EMPTY_LEDGER,
  type Ledger,
  ledgerSchema,
  neededReleases,
  releasesOf,
  releasesToKeep,
} from '../shared/ledger.ts'
import { lowerSession } from '../shared/low-priority.ts'
import { RELEASE_NAME, refuse } from '../shared/manifest.ts'
import { FOLDER_MARK } from '../shared/project-folder.ts'
import type { Offer } from '../shared/steps.ts'
import type { Summary } from './disk.ts'
import { resultOf, startProcess } from './own-process.ts'

export const RECORD_ENDING = '.member.json'
const BOOT_ID_FILE = '/proc/sys/kernel/random/boot_id'
/** On a machine that is always full, a low session gets too little to end a long job within the time of a step. */
const LOW_SESSION_MS = 15_000

const recordSchema = z.object({
  ledger: ledgerSchema,
  /** The last choice of the ledger whose releases the machine has. */
  local: choiceSchema,
  inUse: z.array(z.string()),
})

/** What a member remembers across its starts. */
export type MemberRecord = z.output<typeof recordSchema>

export class ReleaseFolder {
  /** Without symbolic links, as Node names modules. */
  readonly path: string
  readonly id: string
  /** Whether a job that starts now has the usual priority. */
  isUrgent = (): boolean => false
  readonly #member: string
  #draftJob: Promise<unknown> = Promise.resolve()
  #wantsSpare: 'soon' | 'now' | undefined

  constructor(path: string, member = '', id = '') {
    this.path = path
    this.#member = member
    this.id = id
  }

  /** Throws `ARIES_E_CONFIG`. */
  static async create(machineFolder: string, member: string): Promise<ReleaseFolder> {
    const path = join(machineFolder, 'releases')
    const mark = join(path, FOLDER_MARK)
    try {
      await mkdir(path, { recursive: true })
      if (!existsSync(mark)) {
        // Members start at the same time, and none may read a mark that is still empty.
        const own = `${mark}-${member}`
        await writeFile(own, randomUUID(), { flush: true })
        await link(own, mark).catch((error: unknown) => existsSync(mark) || Promise.reject(error))
        await rm(own)
      }
      return new ReleaseFolder(await realpath(path), member, await idOf(mark))
    } catch (error) {
      throw new AriesError('ARIES_E_CONFIG', `releases.folder: ${path}: ${reasonOf(error)}`)
    }
  }

  pathOf(release: string): string {
    if (!RELEASE_NAME.test(release))
      refuse('the requested name is not the name of a release; `aries releases` lists the names')
    return join(this.path, release)
  }

  /** The release that contains this real path, if any does. */
  releaseAt(path: string): string | undefined {
    const [name = ''] = relative(this.path, path).split(sep)
    return RELEASE_NAME.test(name) ? name : undefined
  }

  has(release: string): boolean {
    return existsSync(this.pathOf(release))
  }

  get hasDraft(): boolean {
    return existsSync(join(this.path, `draft-${this.#member}`))
  }

  /** A link to the accepted release, for paths that a member reads only at its start. */
  get current(): string {
    return join(this.path, `${this.#member}.current`)
  }

  async setCurrent(release: string): Promise<void> {
    if ((await readlink(this.current).catch(() => undefined)) === release) return
    const draft = `${this.current}.new`
    await rm(draft, { force: true })
    await symlink(release, draft)
    await rename(draft, this.current)
  }

  /** Where this machine keeps a folder of `push.linkedFolders`. */
  linkedPathOf(path: string): string {
    return join(dirname(this.path), path)
  }

  /** The shards of a front read this folder, so that a push need not give them another configuration before its trial. */
  get keptFolder(): string {
    return join(this.path, `${this.#member}.kept`)
  }

  /** The files in these folders of the release that a bundler has made for pages. */
  async bundledFiles(release: string, folders: readonly string[]): Promise<string[]> {
    this.#existing(release)
    if (folders.length === 0) return []
    const child = this.#start('assets', [release], Buffer.from(JSON.stringify(folders)))
    return (await resultOf<{ assets: string[] }>(child)).assets
  }

  async summaryOf(release: string): Promise<Summary> {
    return JSON.parse(await readFile(`${this.#existing(release)}.summary`, 'utf8')) as Summary
  }

  manifestOf(release: string): Readable {
    return createReadStream(`${this.#existing(release)}.manifest`)
  }

  /** `indexes`: a JSON list of the wanted entries. */
  contentsOf(release: string, indexes: Readable): Readable {
    this.#existing(release)
    const child = this.#start('send', [release], indexes)
    child.stderr.resume()
    return child.stdout
  }

  /**
   * Old releases give way if the disk is too full. `own`: the record of this member, which the disk may not have.
   * `worksInRelease`: see `Summary`. With `base`, `manifest` is a patch for the manifest of that release.
   */
  async offer(
    release: string,
    manifest: Readable,
    own?: MemberRecord,
    { worksInRelease = false, base }: { worksInRelease?: boolean; base?: string | undefined } = {},
  ): Promise<Offer> {
    const present = await this.releases()
    const records = await this.#records(own)
    const needed = [release, ...records.flatMap((each) => inUse(each, neededReleases))]
    const newestFirst = releasesToKeep(own?.ledger ?? EMPTY_LEDGER)
    const age = (name: string): number =>
      newestFirst.includes(name) ? newestFirst.indexOf(name) : newestFirst.length
    const old = present.filter((each) => !needed.includes(each)).sort((a, b) => age(b) - age(a))
    this.#wantsSpare = 'soon'
    if (base === undefined)
      return this.#onDraft(worksInRelease ? 'offer' : 'offer-stored', release, manifest, old)
    return this.#onDraft('offer-patch', release, manifest, [basename(this.pathOf(base)), ...old])
  }

  /**
   * Prepares the folder of the next release, once after each release that this member was offered. The next offer waits
   * for that, because it would have to do the same. Resolves with a damaged file of the accepted release.
   */
  async prepareSpare(ledger: Ledger): Promise<string | undefined> {
    const { accepted } = ledger
    const wish = this.#wantsSpare
    if (!wish || accepted === undefined || !this.has(accepted)) return undefined
    this.#wantsSpare = undefined
    // A release that another member is about to give up becomes the spare folder at no cost.
    const kept = releasesToKeep(ledger)
    if (wish === 'soon' && (await this.releases()).some((each) => !kept.includes(each)))
      this.#wantsSpare ??= 'now'
    else if ((await this.summaryOf(accepted)).isLarge)
      return (await this.#onDraft<{ path?: string }>('spare', accepted, Buffer.alloc(0))).path
    return undefined
  }

  /** A file of the release that is no longer as it was pushed. */
  async changedFile(release: string): Promise<string | undefined> {
    this.#existing(release)
    const child = this.#start('verify', [release], Buffer.alloc(0))
    return (await resultOf<{ path?: string }>(child)).path
  }

  /** See `renewTimes` in `disk.ts`. Without `before`, that is the release which the member has accepted last. */
  async renewTimes(release: string, before?: string): Promise<void> {
    const other = before ?? (await readlink(this.current))
    if (other !== release) await resultOf(this.#start('renew', [release, other], Buffer.alloc(0)))
  }

  async releases(): Promise<string[]> {
    return (await readdir(this.path)).filter((name) => RELEASE_NAME.test(name))
  }

  fill(release: string, contents: Readable): Promise<object> {
    return this.#onDraft('fill', release, contents)
  }

  async discardDraft(): Promise<void> {
    await this.#onDraft('discard', '', Buffer.alloc(0))
  }

  /** The newest record of any member of the machine. */
  async record(): Promise<MemberRecord> {
    const records = (await this.#records()).sort((a, b) => b.ledger.version - a.ledger.version)
    const isHere = ({ local }: MemberRecord): boolean =>
      local.accepted !== undefined && releasesOf(local).every((release) => this.has(release))
    const current = records.filter(isHere)
    const ledger = records[0]?.ledger ?? EMPTY_LEDGER
    // A member may know of a release that it has not fetched, and the record of a removed member stays.
    const [latest] = ledger.kept.flatMap(({ release }) =>
      current.filter(({ local }) => local.accepted === release),
    )
    return { ledger, local: (latest ?? current[0])?.local ?? {}, inUse: [] }
  }

  /** Resolves when a power cut would not lose the record. */
  async write(record: MemberRecord): Promise<void> {
    const file = join(this.path, this.#member + RECORD_ENDING)
    const draft = `${file}.${process.pid}`
    try {
      await writeFile(draft, JSON.stringify(record), { flush: true })
      await rename(draft, file)
    } catch (error) {
      await rm(draft, { force: true }).catch(() => undefined)
      const isFull = (error as NodeJS.ErrnoException).code === 'ENOSPC'
      refuse(isFull ? `the disk of ${this.path} is full` : `${file}: ${reasonOf(error)}`)
    }
    const folder = await open(this.path)
    await folder.sync().finally(() => folder.close())
  }

  /** Deletes the releases that no member of the machine keeps or uses. */
  async deleteUnused(own?: MemberRecord): Promise<void> {
    // A member records a release before it receives it, so the records are read last.
    const present = await this.releases()
    const kept = (await this.#records(own)).flatMap((each) => inUse(each, releasesToKeep))
    const unused = present.filter((release) => !kept.includes(release))
    if (unused.length === 0) return
    // Beside a small release, nothing would clear the spare folder.
    const accepted = await this.summaryOf(own?.ledger.accepted ?? '').catch(() => undefined)
    await resultOf(this.#start(accepted?.isLarge ? 'retire' : 'delete', unused, Buffer.alloc(0)))
  }

  async #records(own?: MemberRecord): Promise<MemberRecord[]> {
    const names = existsSync(this.path) ? await readdir(this.path) : []
    const files = names.filter((name) => name.endsWith(RECORD_ENDING))
    const saved = await Promise.all(files.map((name) => readRecord(join(this.path, name))))
    return own ? [...saved, own] : saved
  }

  #existing(release: string): string {
    return this.has(release)
      ? this.pathOf(release)
      : refuse(`this machine does not have the release ${release}`)
  }

  #onDraft<T>(
    job: string,
    release: string,
    input: Readable | Buffer,
    old: readonly string[] = [],
  ): Promise<T> {
    if (release !== '') this.pathOf(release)
    const done = this.#draftJob.then(() => resultOf<T>(this.#start(job, [release, ...old], input)))
    this.#draftJob = done.catch(() => undefined)
    return done
  }

  #start(job: string, releases: readonly string[], input: Readable | Buffer) {
    const args = [job, this.path, this.id, this.#member, ...releases]
    const child = startProcess(entryUrl('releases/machine/disk-process.ts'), args, input)
    if (!this.isUrgent()) lowerSession(child, warmsUp() ? LOW_SESSION_MS : 0)
    return child
  }
}

/** A copy of the folder has another inode, and a machine from a snapshot has had another boot. */
async function idOf(mark: string): Promise<string> {
  const { dev, ino } = await stat(mark, { bigint: true })
  const boot = await readFile(BOOT_ID_FILE, 'utf8').catch(() => '')
  return hash('sha256', [await readFile(mark, 'utf8'), dev, ino, boot].join())
}

function inUse(record: MemberRecord, ofLedger: (ledger: Ledger) => string[]): string[] {
  return [...ofLedger(record.ledger), ...releasesOf(record.local), ...record.inUse]
}

async function readRecord(file: string): Promise<MemberRecord> {
  const text = await readFile(file, 'utf8')
  try {
    return recordSchema.parse(JSON.parse(text))
  } catch {
    const todo = 'delete the file, and the member fetches the accepted release from its peers'
    throw new AriesError('ARIES_E_CONFIG', `${file} is damaged; ${todo}`)
  }
}

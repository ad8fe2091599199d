/** The drains of upstreams on the front's disk, so that they outlast its stop. */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { reasonOf } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import { DATA_FOLDER } from '../../config/project.ts'
import type { Config } from '../../config/schema.ts'
import type { Inheritance } from '../handover/handover.ts'

type Drains = Inheritance['draining']

export class KeptDrains {
  /** Why the file does not have the present drains. */
  warning: string | undefined
  readonly #log: Logger
  readonly #file: string
  readonly #atStart: Drains
  #keptUrls: string

  constructor(log: Logger, config: Config, id: string) {
    // All fronts without a cluster file have the same id.
    const isNamedByFile = config.isStandalone && config.releases === undefined
    const name = isNamedByFile ? basename(config.file) : `${config.map.cluster}-${id}`
    this.#log = log
    this.#file = join(stateFolderOf(config), `drains-${encodeURIComponent(name)}`, 'upstreams.json')
    this.#atStart = this.#read()
    this.#keptUrls = urlsOf(this.#atStart)
  }

  /** For a process that replaces no other. `recovered`: what the keeper has, which is nothing at the first start. */
  addTo(recovered: Inheritance | undefined): Inheritance | undefined {
    if (this.#atStart.length === 0) return recovered
    const base = recovered ?? { sockets: [], members: [], unhealthy: [], checked: [], draining: [] }
    const isNew = ({ url }: Drains[number]) => !base.draining.some((each) => each.url === url)
    return { ...base, draining: [...base.draining, ...this.#atStart.filter(isNew)] }
  }

  /** Call it after a start and a reload, which may have removed or renamed a drained upstream. */
  update(drains: Drains): void {
    if (urlsOf(drains) !== this.#keptUrls) this.save(drains)
  }

  /** A drain is urgent, so it does not depend on the disk: a failure only sets `warning`. */
  save(drains: Drains): void {
    try {
      this.#write(drains)
      this.#keptUrls = urlsOf(drains)
      this.warning = undefined
    } catch (error) {
      this.warning = `the last drain or undrain of an upstream lasts only until this front stops, because ${this.#file} cannot be written: ${reasonOf(error)}; set STATE_DIRECTORY to a writable folder`
      this.#log.warn(this.warning)
    }
  }

  #write(drains: Drains): void {
    const folder = dirname(this.#file)
    if (drains.length === 0) {
      if (this.#keptUrls !== '') rmSync(folder, { recursive: true, force: true })
      return
    }
    if (mkdirSync(folder, { recursive: true })) writeFileSync(join(folder, '.gitignore'), '*\n')
    const entries = drains.map(({ url, boundMs }) => [url, Date.now() + Math.round(boundMs)])
    const draft = `${this.#file}.${process.pid}`
    writeFileSync(draft, JSON.stringify(Object.fromEntries(entries)), { flush: true })
    renameSync(draft, this.#file)
  }

  #read(): Drains {
    try {
      // By URL: the wall-clock time until which bound clients may stay.
      const kept = JSON.parse(readFileSync(this.#file, 'utf8'))
      return Object.entries(kept).map(([url, untilMs]) => {
        if (typeof untilMs !== 'number') throw new Error('it has something else than times')
        return { url, boundMs: Math.max(0, untilMs - Date.now()) }
      })
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code !== 'ENOENT' && code !== 'ENOTDIR') {
        this.warning = `${this.#file} cannot be read, so upstreams that were drained before this front started are in use; drain them again, or delete the file`
        this.#log.warn({ why: (error as Error).message }, this.warning)
      }
      return []
    }
  }
}

/** The configuration of a pushed release is in a read-only folder, which the next release replaces. */
function stateFolderOf({ file, releases }: Config): string {
  const given = process.env['STATE_DIRECTORY']?.split(':')[0]
  return given || join(releases?.folder ?? dirname(file), DATA_FOLDER)
}

function urlsOf(drains: Drains): string {
  return drains.map(({ url }) => url).join(' ')
}

import { AsyncLocalStorage } from 'node:async_hooks'
import { pathToFileURL } from 'node:url'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { isInMemory, temporaryFolder } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import { isProjectFile } from '../../config/project.ts'
import type { ClassConfig } from '../../config/schema.ts'
import { SCHEMA_LENGTH_MAX, VERSION_MAX } from '../../store/class-version.ts'
import type { ApplicationLoad } from '../../worker/application.ts'
import { defaultOf } from '../../worker/author-import.ts'
import type { SectionState } from '../../worker/state.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import { probeApplication, readApplication } from '../authors/application-files.ts'
import { describeLoadError, FailedModules } from '../authors/author-errors.ts'
import { hasDurableSessions } from './sessions/session-log.ts'

type SqlModule = typeof import('./sql/index.ts')

/** The worker classes of this host: their options and their modules. Each module is loaded once. */
export class ClassLoader {
  readonly failed: FailedModules
  /** Called with each class before its first use. */
  onLoaded: ((name: string, loaded: WorkerClass) => void) | undefined
  onFailed: ((name: string, error: unknown) => void) | undefined
  #configs: ReadonlyMap<string, ClassConfig>
  readonly #loaded = new Map<string, Promise<WorkerClass>>()
  /** The classes that have finished loading. */
  readonly #classes = new Map<string, WorkerClass>()
  #sql: SqlModule | undefined
  readonly #log: Logger

  constructor(
    deps: { readonly log: Logger },
    classes: Iterable<readonly [name: string, config: ClassConfig]>,
  ) {
    this.#log = deps.log
    this.failed = new FailedModules(deps)
    this.#configs = new Map(classes)
  }

  /** Loaded classes that are still declared with the same file stay loaded. */
  declare(classes: Iterable<readonly [name: string, config: ClassConfig]>): void {
    const before = this.#configs
    this.#configs = new Map(classes)
    for (const [name, { file }] of before) {
      if (this.#configs.get(name)?.file === file) continue
      this.#loaded.delete(name)
      this.#classes.delete(name)
      this.failed.delete(name)
    }
    for (const [name, loaded] of this.#classes) void this.#readApplication(name, loaded)
  }

  get configs(): ReadonlyMap<string, ClassConfig> {
    return this.#configs
  }

  /** Undefined: none of the loaded classes has a `schema`. */
  get sql(): SqlModule | undefined {
    return this.#sql
  }

  /** Collects the state of a worker that arrives here, which may have a large database. */
  async sectionsFor(name: string): Promise<Map<string, Uint8Array>> {
    const hasSchema = (await this.load(name)).schema !== undefined
    return hasSchema && this.#sql ? new this.#sql.ArrivingSections() : new Map()
  }

  /** Throws if the state has a database of older code, and an entry of its schema was edited since. */
  checkSchemaEdits(name: string, state: SectionState, before: readonly string[]): void {
    const loaded = this.#classes.get(name)
    const schema = loaded?.schema
    if (!schema || !this.#sql?.hasDatabase(state)) return
    this.#sql.checkEdits(before, schema, loaded.sqlFunctions)
  }

  loaded(name: string): WorkerClass | undefined {
    return this.#classes.get(name)
  }

  /** Throws `ARIES_E_CLASS_UNKNOWN`, or `ARIES_E_WORKER_FAILED` when the module fails to load. */
  load(name: string): Promise<WorkerClass> {
    let loading = this.#loaded.get(name)
    if (!loading) {
      const file = this.#configs.get(name)?.file
      if (file === undefined) {
        const message = `no route declares the worker class "${name}"`
        return Promise.reject(new AriesError('ARIES_E_CLASS_UNKNOWN', message))
      }
      loading = this.#load(name, file)
      this.#loaded.set(name, loading)
      loading.then(
        (loaded) => {
          if (this.#loaded.get(name) !== loading) return
          this.#classes.set(name, loaded)
          this.failed.delete(name)
        },
        (error: unknown) => {
          this.#loaded.delete(name)
          this.failed.add(name, toAriesError(error).message)
          this.onFailed?.(name, error)
        },
      )
    }
    return loading
  }

  async #load(name: string, file: string): Promise<WorkerClass> {
    const loaded = await importClass(name, file)
    if (loaded.schema) {
      const sql = await import('./sql/index.ts')
      if (!this.#sql) this.#warnOfMemory()
      this.#sql = sql
    }
    this.onLoaded?.(name, loaded)
    void this.#readApplication(name, loaded)
    return loaded
  }

  async #readApplication(name: string, loaded: WorkerClass): Promise<string | undefined> {
    const config = this.#configs.get(name)
    return config && readApplication(name, config.file, loaded)
  }

  #warnOfMemory(): void {
    const folder = temporaryFolder()
    if (!isInMemory(folder)) return
    const todo = 'set TMPDIR to a folder on a disk'
    this.#log.warn(
      { folder },
      `large databases of workers need memory on this node, because the folder for temporary files is in memory; ${todo}`,
    )
  }

  /** Loads every class. Throws the error of the first class that fails to load, or whose application would. */
  async loadAll(): Promise<void> {
    const loading = Array.from(this.#configs.keys(), async (name) => {
      const fault = await this.#readApplication(name, await this.load(name))
      if (fault !== undefined) throw new AriesError('ARIES_E_WORKER_FAILED', fault)
    })
    await Promise.all(loading)
  }

  /**
   * Like `loadAll`, for `/readyz?code`. `loads`: of the applications that have run on this node.
   * The others are judged by their files.
   */
  async probe(loads: readonly ApplicationLoad[]): Promise<void> {
    const probing = Array.from(this.#configs, async ([name, { file }]) => {
      const loaded = await this.load(name)
      const load = loads.find((each) => each.class === name)
      const fault = load ? load.error : await probeApplication(file, loaded)
      if (fault === undefined) return
      const message = `the application of class ${name} does not load: ${fault}`
      throw new AriesError('ARIES_E_WORKER_FAILED', message)
    })
    await Promise.all(probing)
  }
}

/** The module whose import started the running code. */
export const importedFile: AsyncLocalStorage<string> = new AsyncLocalStorage()

/** Throws `ARIES_E_WORKER_FAILED` when the module fails to load or has no valid worker class. */
export async function importClass(name: string, file: string): Promise<WorkerClass> {
  const refuse = (why: string): never => {
    throw new AriesError('ARIES_E_WORKER_FAILED', why)
  }
  let exported: unknown
  try {
    const importing = importedFile.run(file, () => import(pathToFileURL(file).href))
    const module = (await importing) as { readonly classes?: Readonly<Record<string, unknown>> }
    exported = isProjectFile(file) ? module.classes?.[name] : defaultOf(module)
  } catch (error) {
    refuse(`class ${name} does not load: ${await describeLoadError(file, error)}`)
  }
  if (exported === undefined && isProjectFile(file)) {
    refuse(
      `the running code of the project has no class ${name}; \`aries deploy\` loads the code that is on disk now`,
    )
  }
  const why = notAWorker(exported) ?? (await faultOf(exported as WorkerClass))
  if (why !== undefined) refuse(`${file}: ${why}`)
  return exported as WorkerClass
}

/** Not by `instanceof Worker`: an installed package may contain its own copy of the base class. */
function notAWorker(exported: unknown): string | undefined {
  const found = exported as (new () => { fetch?: unknown }) | undefined
  if (typeof found !== 'function' || found.prototype === undefined) {
    return 'its default export is not a class; write `export default class … extends Worker`'
  }
  if (typeof found.prototype.fetch === 'function') return undefined
  return `the class ${found.name} has no method \`fetch\`, which every worker needs`
}

/** What is wrong with the members of the class. */
async function faultOf(workerClass: WorkerClass): Promise<string | undefined> {
  if ('sql' in workerClass.prototype)
    return 'the class has a member `sql`, which is the name of the database of a worker; rename it'
  const { version = 1, migrate, durability = 'strict', idempotency = {} } = workerClass
  const { keysMax = 1, ageMs = 1 } = idempotency
  const counts = { version, 'idempotency.keysMax': keysMax, 'idempotency.ageMs': ageMs }
  for (const [name, count] of Object.entries(counts)) {
    if (!Number.isSafeInteger(count) || count <= 0)
      return `static ${name} is not a whole number above 0`
  }
  if (migrate !== undefined && typeof migrate !== 'function')
    return 'static migrate is not a function'
  if (durability !== 'strict' && durability !== 'relaxed')
    return "static durability is neither 'strict' nor 'relaxed'"
  if (durability === 'relaxed' && hasDurableSessions(workerClass))
    return "durable sessions need static durability = 'strict'"
  const { schema, sqlFunctions = {} } = workerClass
  if (schema === undefined) return undefined
  if (!Array.isArray(schema) || !schema.every((entry) => typeof entry === 'string'))
    return 'static schema is not a list of SQL statements; if it is a member of your own, rename it'
  if (!Object.values(Object(sqlFunctions)).every((value) => typeof value === 'function'))
    return 'static sqlFunctions is not an object of functions'
  if (version > VERSION_MAX || schema.length > SCHEMA_LENGTH_MAX)
    return `the limit for static version is ${VERSION_MAX}, and the limit for the length of static schema is ${SCHEMA_LENGTH_MAX}`
  try {
    const sql = await import('./sql/index.ts')
    sql.checkSchema(schema, sqlFunctions)
    return undefined
  } catch (error) {
    return toAriesError(error).message
  }
}

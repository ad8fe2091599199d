/** Reads the wrangler file of a project. */
import { existsSync } from 'node:fs'
import { basename, dirname, resolve } from 'node:path'
import { suggest } from '../../base/suggest.ts'
import { EncodingError, GARBLED_MESSAGE } from '../../base/text.ts'
import { valueAt, words } from '../../config/issues.ts'
import type { BuildCommand } from '../../config/project.ts'
import { DEV } from '../../config/running.ts'
import type { Environment } from '../../config/text/interpolate.ts'
import { formatFile, type KeyPath, Problems } from '../../config/text/problems.ts'
import { patternOf } from './d1-migrations.ts'
import { builtFileFor, redirectOf, WranglerFile, WranglerFileError } from './file.ts'
import { FLAGS, isInherited, isNotInherited, KEYS } from './keys.ts'
import { objectClasses } from './object-classes.ts'
import type { AssetSettings, BundleSettings, CloudflareProject } from './project.ts'
import { aiOf, bucketsOf, databasesOf, databaseVariable } from './remote.ts'
import { type Wrangler, withUnsafeLimits, wranglerSchema } from './schema.ts'
import { storesOf } from './stores.ts'
import { variablesOf } from './variables.ts'

interface ProjectInit {
  readonly env: Environment
  /** The folder of the files with secrets. */
  readonly folder: string
  readonly isBuilt: boolean
}

/** Returns undefined when the file cannot be used, and adds the reasons to `problems`. */
export function readProject(
  named: string,
  env: Environment,
  problems: Problems,
): CloudflareProject | undefined {
  try {
    const built = builtFileFor(named)
    const init = { env, folder: dirname(named), isBuilt: built !== undefined }
    const document = new WranglerFile(built ?? named)
    const project = new ProjectReader(document, init, problems).read()
    const files = new Set([document.file, named, redirectOf(named)])
    return project && { ...project, files: [...files, ...project.files] }
  } catch (error) {
    if (error instanceof EncodingError) problems.addAt(error.file, error.position, GARBLED_MESSAGE)
    else if (error instanceof WranglerFileError)
      problems.addAt(error.file, error.position, error.message)
    else throw error
    return undefined
  }
}

class ProjectReader {
  readonly #document: WranglerFile
  readonly #init: ProjectInit
  readonly #problems: Problems
  readonly #warnings: Problems
  /** The path of the selected environment in the file. */
  #at: KeyPath = []

  constructor(document: WranglerFile, init: ProjectInit, problems: Problems) {
    this.#document = document
    this.#init = init
    this.#problems = problems
    this.#warnings = new Problems(document.file)
  }

  read(): CloudflareProject | undefined {
    const { env, isBuilt } = this.#init
    const environment = env['CLOUDFLARE_ENV'] || undefined
    // A built project contains only the settings of one environment.
    const selected = this.#settingsOf(isBuilt ? undefined : environment)
    const result = wranglerSchema.safeParse(selected)
    if (!result.success) {
      for (const issue of result.error.issues) {
        this.#refuse(issue.path as KeyPath, words(issue, valueAt(selected, issue.path)))
      }
      return undefined
    }
    const data = withUnsafeLimits(result.data)
    const { file } = this.#document
    const folder = dirname(file)
    const named = data.name ?? basename(folder)
    const isEnvironment = this.#at.length > 0
    const isNamed = isEnvironment && 'name' in Object(valueAt(this.#document.data, this.#at))
    const name = isEnvironment && !isNamed ? `${named}-${environment}` : named
    const classes = objectClasses(data, name)
    const variables = variablesOf(data, {
      folder: this.#init.folder,
      environment,
      env,
      refuse: (words) => this.#refuse([], words),
    })
    this.#checkSecrets(variables.missing)
    this.#checkAssets(data, folder)
    this.#checkFlags(data)
    this.#checkMigrations(data)
    this.#checkUpdateStrategy(data)
    const buckets = bucketsOf(data, name, variables.find)
    const ai = aiOf(data, variables.find)
    const databases = databasesOf(data, variables.find)
    const missing = this.#missing(data, name, { r2_buckets: buckets, ai, hyperdrive: databases })
    const datasets = bindingsIn(data.analytics_engine_datasets)
    for (const each of datasets) {
      this.#warn(
        ['analytics_engine_datasets'],
        `env.${each}: Aries has no Analytics Engine, so its data points are dropped`,
      )
    }
    const bindings = data.durable_objects?.bindings ?? []
    return {
      file,
      isBuilt,
      builtFor: isBuilt ? builtForOf(selected) : undefined,
      name,
      classes: Object.fromEntries(Array.from(classes, ([own, stored]) => [stored, own])),
      objects: Object.fromEntries(
        bindings
          .filter((each) => !(each.name in missing))
          .map((each) => [each.name, classes.get(each.class_name)!]),
      ),
      services: Object.fromEntries(
        (data.services ?? [])
          .filter((each) => !(each.binding in missing))
          .map((each) => [
            each.binding,
            { entrypoint: each.entrypoint ?? 'default', props: each.props ?? {} },
          ]),
      ),
      stores: storesOf(data, folder),
      buckets: typeof buckets === 'string' ? {} : buckets,
      databases,
      ai: typeof ai === 'string' ? {} : ai,
      datasets,
      vars: variables.values,
      missingSecrets: env[DEV] === '1' ? [] : variables.missing,
      missing,
      version: data.version_metadata?.binding,
      compatibility: { date: data.compatibility_date ?? '', flags: data.compatibility_flags ?? [] },
      assets: assetsOf(data, folder),
      build: buildOf(data, folder),
      bundle: bundleOf(data, folder),
      warnings: this.#warnings.lines,
      files: variables.files,
    }
  }

  /** Returns the settings of the environment, including inherited ones. */
  #settingsOf(environment: string | undefined): Readonly<Record<string, unknown>> {
    const top = Object(this.#document.data) as Record<string, unknown>
    this.#checkKeys(top, [])
    if (environment === undefined) return top
    const environments = Object(top['env']) as Record<string, unknown>
    const own = environments[environment]
    if (own === undefined) {
      const known = Object.keys(environments)
      const has = known.length > 0 ? `it has ${known.join(', ')}` : 'it has none'
      const message = `there is no environment ${environment} (CLOUDFLARE_ENV); ${has}`
      // Like wrangler, accepts any environment for a project that defines none.
      if (known.length > 0) this.#refuse(['env'], message)
      else this.#warn([], message)
      return top
    }
    this.#at = ['env', environment]
    this.#checkKeys(Object(own) as Record<string, unknown>, this.#at)
    const inherited = Object.entries(top).filter(([key]) => !isNotInherited(key))
    for (const key of ['durable_objects', 'vars']) {
      if (!isEmpty(top[key]) && !(key in Object(own))) {
        this.#warn(
          [],
          `${key}: environments do not inherit it, and ${environment} has none; repeat the setting in that environment`,
        )
      }
    }
    return { ...Object.fromEntries(inherited), ...Object(own) }
  }

  #checkKeys(settings: Readonly<Record<string, unknown>>, at: KeyPath): void {
    for (const [key, value] of Object.entries(settings)) {
      const isKnown = key in KEYS && (at.length === 0 || isInherited(key) || isNotInherited(key))
      if (isKnown || isEmpty(value)) continue
      const meant = suggest(key, Object.keys(KEYS))
      const hint = meant && meant !== key ? `; did you mean ${meant}?` : ''
      const why = key in KEYS ? 'belongs at the top level of the file' : 'is not known here'
      this.#problemAt(this.#warnings, [...at, key], `${why}, so it has no effect${hint}`)
    }
  }

  #checkUpdateStrategy({ durable_objects: objects }: Wrangler): void {
    if (objects?.['code_update_strategy'] === undefined) return
    this.#warn(
      ['durable_objects', 'code_update_strategy'],
      'has no effect; `finishTimeoutMs` in the configuration of Aries sets how long running responses may finish in a deploy (5 minutes by default)',
    )
  }

  #checkSecrets(missing: readonly string[]): void {
    for (const secret of missing) {
      const todo = '`aries dev` also looks in .dev.vars and .env'
      this.#warn(
        ['secrets'],
        `the environment has no ${secret}; set an environment variable of that name; ${todo}`,
      )
    }
  }

  #checkAssets({ assets, build }: Wrangler, folder: string): void {
    if (!assets) return
    const directory = assets.directory && resolve(folder, assets.directory)
    if (!directory) {
      const todo = 'a project with Vite has to be built first: `npx vite build`'
      this.#warn(['assets'], `has no \`directory\`, so no files are served; ${todo}`)
    } else if (!build?.command && !existsSync(directory)) {
      // The build command may create the folder later.
      this.#warn(['assets', 'directory'], `there is no folder ${formatFile(directory)}`)
    }
  }

  #checkMigrations({ d1_databases: databases = [] }: Wrangler): void {
    for (const [i, each] of databases.entries()) {
      if (patternOf(each) !== undefined) continue
      const why = 'must begin with the folder that `migrations_dir` names'
      this.#refuse(['d1_databases', i, 'migrations_pattern'], why)
    }
  }

  #checkFlags({ compatibility_flags: flags = [] }: Wrangler): void {
    for (const [i, flag] of flags.entries()) {
      if (flag in FLAGS) this.#warn(['compatibility_flags', i], `${flag}: ${FLAGS[flag]}`)
    }
  }

  /**
   * Warns about unsupported bindings, and returns the reason for each. `remote`: the settings of remote services by
   * their key in the file, or the reason why there are none.
   */
  #missing(
    data: Wrangler,
    name: string,
    remote: Readonly<Record<string, object | string>>,
  ): Record<string, string> {
    const found: Record<string, string> = {}
    for (const [key, value] of Object.entries(data)) {
      const meaning = KEYS[key]
      const why = typeof meaning === 'object' ? meaning.missing : remote[key]
      if (typeof why !== 'string' || isEmpty(value)) continue
      const names = bindingsIn(value)
      const what = names.length > 0 ? `${names.map((each) => `env.${each}`).join(', ')}: ` : ''
      this.#warn([key], `${what}${why}`)
      for (const each of names) found[each] = why
    }
    for (const [i, each] of (data.durable_objects?.bindings ?? []).entries()) {
      const { script_name: script } = each
      if (script === undefined || script === name) continue
      const why = `the objects of ${each.class_name} belong to another project, ${script}`
      this.#warn(['durable_objects', 'bindings', i], `env.${each.name}: ${why}`)
      found[each.name] = why
    }
    for (const [i, { binding }] of (data.hyperdrive ?? []).entries()) {
      if (binding in Object(remote['hyperdrive'])) continue
      const why = `Hyperdrive needs the URL of the database; set ${databaseVariable(binding)}`
      this.#warn(['hyperdrive', i], `env.${binding}: ${why}`)
      found[binding] = why
    }
    for (const [i, { binding, service }] of (data.services ?? []).entries()) {
      if (service === name) continue
      const why = `other Workers cannot be bound; call ${service} by its URL`
      this.#warn(['services', i], `env.${binding}: ${why}`)
      found[binding] = why
    }
    for (const [i, { transferred_classes = [] }] of (data.migrations ?? []).entries()) {
      for (const { to, from_script } of transferred_classes) {
        const why = `the objects that ${to} got from ${from_script} begin without their data, because Aries cannot transfer objects between projects`
        this.#warn(['migrations', i], why)
      }
    }
    return found
  }

  #refuse(path: KeyPath, message: string): void {
    this.#problemAt(this.#problems, this.#pathTo(path), message)
  }

  #warn(path: KeyPath, message: string): void {
    this.#problemAt(this.#warnings, this.#pathTo(path), message)
  }

  /** The position of a setting: in the environment, or at the top level if it is inherited. */
  #pathTo(path: KeyPath): KeyPath {
    const isThere =
      path[0] !== undefined && path[0] in Object(valueAt(this.#document.data, this.#at))
    return isThere ? [...this.#at, ...path] : path
  }

  #problemAt(list: Problems, path: KeyPath, message: string): void {
    list.addAt(this.#document.file, this.#document.locate(path), message, path)
  }
}

function builtForOf(settings: Readonly<Record<string, unknown>>): string | undefined {
  const { targetEnvironment, definedEnvironments } = settings
  if (typeof targetEnvironment === 'string' && targetEnvironment !== '') return targetEnvironment
  return isEmpty(definedEnvironments) ? undefined : ''
}

function assetsOf({ assets }: Wrangler, folder: string): AssetSettings | undefined {
  if (!assets?.directory) return undefined
  return {
    directory: resolve(folder, assets.directory),
    binding: assets.binding,
    html: assets.html_handling ?? 'auto-trailing-slash',
    notFound: assets.not_found_handling ?? 'none',
    workerFirst: assets.run_worker_first ?? false,
  }
}

function buildOf({ build }: Wrangler, folder: string): BuildCommand | undefined {
  if (!build?.command) return undefined
  const watched = [build.watch_dir ?? './src'].flat()
  return {
    command: build.command,
    folder: resolve(folder, build.cwd ?? '.'),
    watched: watched.map((each) => resolve(folder, each)),
  }
}

function bundleOf(data: Wrangler, folder: string): BundleSettings {
  const { jsx_factory: jsxFactory, jsx_fragment: jsxFragment } = data
  const main = data.main && resolve(folder, data.main)
  return {
    main,
    rules: data.rules ?? [],
    alias: data.alias ?? {},
    define: data.define ?? {},
    tsconfig: data.tsconfig && resolve(folder, data.tsconfig),
    jsx: { ...(jsxFactory && { jsxFactory }), ...(jsxFragment && { jsxFragment }) },
    keepNames: data.keep_names ?? true,
  }
}

/** Whether the value has no effect. Build tools write all keys, most of them empty. */
function isEmpty(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return !value
  return Object.values(value).every(isEmpty)
}

/** The names in `env` of the bindings in a setting. */
function bindingsIn(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return []
  const { binding, name, class_name: container } = value as Readonly<Record<string, unknown>>
  const own = binding ?? (container === undefined ? name : undefined)
  return typeof own === 'string' ? [own] : Object.values(value).flatMap(bindingsIn)
}

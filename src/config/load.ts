import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { parseAddress, UNIX_PREFIX, unixPath } from '../base/address.ts'
import type { CertificateFiles } from '../base/certificate.ts'
import { fileFingerprint } from '../base/files.ts'
import { addProject, withProjectDefaults } from './add-project.ts'
import { Backends } from './backend-checks.ts'
import { UPSTREAMS_MAX } from './backends.ts'
import { checkClasses } from './class-checks.ts'
import { ConfigDocument } from './document.ts'
import { currentEnvironment, environmentFile } from './environment.ts'
import { checkForeignValues } from './foreign-values.ts'
import { checkGuards } from './guard-checks.ts'
import { validate } from './issues.ts'
import { hasKeys, memberFiles, resolveKeys } from './keys.ts'
import { checkFoldersOfModules, withLinkedFolders } from './linked-folders.ts'
import { checkAdminTunnels, checkDoubles, type Listen, listenerListens } from './listens.ts'
import { makeConfigLocal, makeMapLocal } from './local.ts'
import { checkMap, presetOf } from './map.ts'
import { checkNodeHoles } from './node-holes.ts'
import { foreignPathHint } from './paths.ts'
import { PROJECT_SETTING } from './project.ts'
import { checkProjectAssets } from './project-assets.ts'
import { removeRetiredSettings } from './retired.ts'
import { checkRoutes, classesWithFixedKey } from './route-checks.ts'
import { type ListenerTls, nodeKeyOf, tlsOf } from './routes.ts'
import { DEV, STDOUT } from './running.ts'
import { checkSchedules, schedulesByClass, schedulesIn } from './schedules.ts'
import { resolveClasses } from './schema/classes.ts'
import { listenerSchema } from './schema/listeners.ts'
import { mapSchema } from './schema/map.ts'
import { linkedPathsOf } from './schema/push.ts'
import { type Config, type ConfigFile, configSchema, type Listener } from './schema.ts'
import { secretVariablesOf } from './secret-variables.ts'
import { isAbsent, refuseStandalonePorts, standaloneMap } from './standalone.ts'
import { resolveStore, sqliteFile, storeProblem } from './store.ts'
import { listenWords } from './text/address-words.ts'
import type { Environment } from './text/interpolate.ts'
import { formatFile, type KeyPath, Problems } from './text/problems.ts'
import { serverCount, withUpstreamNames } from './upstream-names.ts'
import { UserFiles } from './user-files.ts'

const NO_CLUSTER_FILE =
  'there is no such file; tasks and workers run on nodes, as do commands, and this cluster file has to list the nodes; see docs/guides/workers.md'

interface LoadOptions {
  /** Overrides the map file that the configuration names. */
  readonly mapFile?: string
  /** A running member of a cluster does not become a standalone front when its cluster file is removed. */
  readonly needsMap?: boolean
  /** The values for `${VAR}`. Default: `currentEnvironment`. */
  readonly env?: Environment
  /** Receives a line for each converted value, such as `30s` to `30000`. */
  readonly conversions?: string[]
  /** Receives a line for each value that means something else in other proxies. */
  readonly warnings?: string[]
  /** Receives the fingerprint (`fileFingerprint`) that each file had before it was read. */
  readonly fingerprints?: Map<string, string>
  /** Texts to use in place of files, by absolute path. `${VAR}` is not replaced in them. */
  readonly texts?: ReadonlyMap<string, string>
  /** See `ConfigDocument`. */
  readonly isStored?: boolean
  /** Set if the file belongs to a pushed release, which has neither data nor secrets. */
  readonly machine?: {
    /** They replace those of the file. */
    readonly keys: Pick<Config, 'keys' | 'keyFile' | 'certificate'>
    readonly keysFolder: string
    readonly secretVariables: readonly string[]
    /** A valid store with an absolute path, which replaces that of the file. */
    readonly store: string | undefined
    /** For the bindings of a Cloudflare project. `${VAR}` does not see them. */
    readonly variables?: Config['variables'] | undefined
    readonly dataPath: DataPath
  }
}

/** Makes the path of a file absolute that members create. */
type DataPath = (path: string) => string

/** Reads and validates `file` and its map. Throws one `ARIES_E_CONFIG` with a line for each problem. */
export async function loadConfig(file: string, options: LoadOptions = {}): Promise<Config> {
  const values = environmentFile()
  if (values !== undefined) options.fingerprints?.set(values, await fileFingerprint(values))
  const env = options.env ?? (await currentEnvironment())
  const configFile = resolve(file)
  const problems = new Problems(configFile)
  const folder = dirname(configFile)
  const isDev = env[DEV] === '1' && !options.machine
  let isMadeLocal = false

  const read = async (path: string, absence?: string): Promise<ConfigDocument | undefined> => {
    options.fingerprints?.set(path, await fileFingerprint(path))
    const text = options.texts?.get(path)
    if (text !== undefined) return ConfigDocument.parse(path, text, undefined, problems)
    if (absence === undefined) {
      return ConfigDocument.read(path, env, problems, undefined, (doc) => {
        if (path === configFile) isMadeLocal = isDev && doc.has('ssh')
        if (isMadeLocal && path === configFile) makeConfigLocal(doc, path, env)
        else if (isMadeLocal) makeMapLocal(doc)
      })
    }
    problems.addAt(path, undefined, absence)
    return undefined
  }
  const document = await read(configFile)
  if (document === undefined) throw problems.toError()
  const { machine } = options
  const dataPath: DataPath = machine?.dataPath ?? ((path) => resolve(folder, path))
  if (machine) document.keysFolder = machine.keysFolder
  document.isStored = options.isStored ?? false
  removeRetiredSettings(document)
  const valid = validate(configSchema, document)
  const named = document.setting('map')
  const mapFile = resolve(
    folder,
    options.mapFile ?? (typeof named === 'string' ? named : './cluster.yaml'),
  )
  const mayStandAlone = options.mapFile === undefined && !options.needsMap && isAbsent(mapFile)
  const standalone = mayStandAlone
    ? standaloneMap(document, mapFile, problems, valid ?? {})
    : undefined
  if (standalone === undefined && !machine) refuseStandalonePorts(document)
  const isNeeded = mayStandAlone && standalone === undefined && named === undefined
  const mapDocument = standalone ?? (await read(mapFile, isNeeded ? NO_CLUSTER_FILE : undefined))
  const map = mapDocument && validate(mapSchema, mapDocument)
  const backends = new Backends(document)
  const userFiles = new UserFiles(document)
  const routes = await checkRoutes(document, backends, userFiles)
  for (const each of userFiles.fingerprints) options.fingerprints?.set(...each)
  const added = await addProject(document, { ...env, ...machine?.variables?.values }, routes)
  const project = added?.project
  for (const each of project?.files ?? []) {
    options.fingerprints?.set(each, await fileFingerprint(each))
  }
  const parsed = valid && added ? withProjectDefaults(valid, document, added) : valid
  if (document.setting(PROJECT_SETTING) === undefined) checkRouteless(document)
  if (map?.nodes.length === 0) checkNodeless(document, mapFile)
  checkClasses(document, {
    classes: routes.classes,
    nodes: map?.nodes.map((node) => node.id),
  })
  await checkSchedules(document)
  const { listeners, listens } = checkListeners(document, backends, dataPath)
  if (parsed) checkCreatedPaths(document, parsed)
  const store = machine?.store ?? document.setting('store')
  const storeWords = typeof store === 'string' ? storeProblem(store) : undefined
  if (storeWords) document.add(['store'], storeWords)
  const keys =
    machine?.keys ??
    (await resolveKeys(document, {
      ...Object(document.data),
      key: document.verbatim('key'),
    }))
  if (mapDocument !== undefined) {
    const { machines, exposed, listens: others } = checkMap(mapDocument)
    // The default is SQLite, too.
    const isSqlite = typeof store === 'string' ? sqliteFile(store) !== undefined : store == null
    if (machines.length > 0 && isSqlite) {
      document.add(['store'], machinesWords(machines))
    }
    if (exposed && !keys.keyFile && keys.keys.length === 0 && !parsed?.certificate) {
      document.add(['key'], exposedWords(exposed))
    }
    if (parsed) {
      const { loopback, password } = parsed.admin
      const hasLogin = password !== '' || hasKeys({ ...parsed, ...keys })
      if (loopback !== true && !(loopback === false && hasLogin))
        checkAdminTunnels(document, listeners, others)
    }
    // The later address gets the error, which has to name a file that exists.
    checkDoubles(standalone ? [...others, ...listens] : [...listens, ...others], [
      document,
      mapDocument,
    ])
  }
  const served = withUpstreamNames({
    listeners: listeners.map((listener) => withFiles(listener, document, dataPath)),
    routes:
      parsed && problems.count === 0
        ? checkGuards(document, { routes: routes.routes, listeners, front: parsed.front })
        : routes.routes,
  })
  if (serverCount(served) > UPSTREAMS_MAX) {
    const message = `has more than ${UPSTREAMS_MAX} upstreams; divide them among several fronts`
    problems.addAt(configFile, undefined, message)
  }
  const commands =
    parsed && map && withLinkedFolders(document, backends.commands, parsed.push.linkedFolders, map)
  if (parsed && map && commands?.size === 0) {
    const pins = [
      ...Array.from(routes.tasks, () => undefined),
      ...Array.from(routes.classes.keys(), (name) => parsed.classes[name]?.pin),
    ]
    checkFoldersOfModules(document, pins, parsed.push.linkedFolders, map)
  }
  // It reads the settings as they are written, so they have to be valid.
  const foreignWarnings = problems.count > 0 ? [] : checkForeignValues(document, routes.routes)
  if (
    problems.count > 0 ||
    parsed === undefined ||
    map === undefined ||
    mapDocument === undefined
  ) {
    throw problems.toError()
  }
  options.conversions?.push(...document.conversions, ...mapDocument.conversions)
  options.warnings?.push(...foreignWarnings, ...backends.warnings, ...userFiles.warnings)
  const { key: _key, keyFile: _keyFile, commands: _commands, ...settings } = parsed
  const config: Config = {
    ...settings,
    push: { ...parsed.push, linkedFolders: linkedPathsOf(parsed.push.linkedFolders) },
    ...keys,
    secretVariables: [...secretVariablesOf(document), ...(machine?.secretVariables ?? [])],
    file: configFile,
    fingerprint: document.fingerprint,
    mapFile,
    ...(standalone && { isStandalone: true }),
    userFiles: [...userFiles.fingerprints.keys()],
    userFileWarnings: userFiles.warnings,
    map,
    gossip: { ...parsed.gossip, preset: presetOf(parsed.gossip, map) },
    store: machine?.store ?? storeOf(document, parsed.store, dataPath),
    accessLog: parsed.accessLog && {
      ...parsed.accessLog,
      file: parsed.accessLog.file === STDOUT ? STDOUT : dataPath(parsed.accessLog.file),
    },
    ...served,
    ...(parsed.releases && { releases: { folder: resolve(folder, parsed.releases.folder) } }),
    ...(parsed.certificate &&
      !machine && {
        certificate: memberFiles(parsed.certificate, folder),
      }),
    jobs: resolveJobs(parsed.jobs, folder, dataPath),
    admin: {
      ...parsed.admin,
      // The machines of such a project have other users, and its operators have the key.
      ...(parsed.ssh !== undefined &&
        process.env[DEV] !== '1' && {
          loopback: parsed.admin.loopback ?? false,
          ...(!('open' in Object(document.setting('admin'))) && { open: ['/healthz', '/readyz'] }),
        }),
      ...(parsed.admin.tls && { tls: resolveFiles(parsed.admin.tls, document.keysFolder) }),
    },
    ...(project && { project }),
    tasks: routes.tasks,
    ...(commands && commands.size > 0 && { commands }),
    schedules: resolveSchedules(parsed.schedules, folder),
    classes: resolveClasses(
      routes.classes,
      parsed.host,
      parsed.classes,
      schedulesByClass(parsed.schedules, added?.schedules),
      classesWithFixedKey(routes.routes),
    ),
  }
  await checkProjectAssets(document, config)
  if (problems.count > 0) throw problems.toError()
  const upgradeNotes = [...new Set(document.upgradeNotes)]
  return { ...config, ...(upgradeNotes.length > 0 && { upgradeNotes }) }
}

/** A store whose name has the carriage return of a variable keeps its data: a clean name would begin an empty one. */
function storeOf(document: ConfigDocument, store: string, dataPath: DataPath): string {
  const clean = resolveStore(store, dataPath)
  const given = resolveStore((document.verbatim('store') as string | undefined) ?? store, dataPath)
  return given !== clean && existsSync(sqliteFile(given) ?? '') ? given : clean
}

/** Members create these files, so a foreign path would not fail by itself. */
function checkCreatedPaths(document: ConfigDocument, config: ConfigFile): void {
  const check = (at: KeyPath, path: string | undefined): void => {
    const hint = path && foreignPathHint(resolve(dirname(document.file), path))
    if (hint) document.add(at, `is not a path of this system; ${hint}`)
  }
  check(['store'], sqliteFile(config.store))
  check(['accessLog', 'file'], config.accessLog?.file)
  check(['jobs', 'output'], config.jobs.output)
  if (config.certificate) check(['keyFile'], config.keyFile)
  for (const [i, each] of config.listeners.entries()) {
    if ('http' in each) check(['listeners', i, 'http'], unixPath(each.http))
    else check(['listeners', i, 'tcp'], unixPath(each.tcp))
  }
}

/** Makes the paths of certificates and Unix sockets absolute. */
function withFiles(listener: Listener, document: ConfigDocument, dataPath: DataPath): Listener {
  const path = unixPath('http' in listener ? listener.http : listener.tcp)
  const tls = tlsOf(listener)
  return Object.assign(
    { ...listener },
    path !== undefined && {
      ['http' in listener ? 'http' : 'tcp']: `${UNIX_PREFIX}${dataPath(path)}`,
    },
    tls && { tls: withTlsFiles(tls, document) },
  )
}

function withTlsFiles(tls: ListenerTls, { file, keysFolder }: ConfigDocument): ListenerTls {
  const certificates = tls.certificates.map((files) => resolveFiles(files, keysFolder))
  const { clientAuth } = tls
  const own = clientAuth && { ...clientAuth, ca: resolve(dirname(file), clientAuth.ca) }
  return { ...tls, certificates, clientAuth: own }
}

function resolveFiles({ cert, key }: CertificateFiles, folder: string): CertificateFiles {
  return { cert: resolve(folder, cert), key: resolve(folder, key) }
}

function resolveJobs(jobs: Config['jobs'], folder: string, dataPath: DataPath): Config['jobs'] {
  const folders = jobs.folders.map((each) => resolve(folder, each))
  return { ...jobs, folders, output: dataPath(jobs.output) }
}

function resolveSchedules(schedules: Config['schedules'], folder: string): Config['schedules'] {
  return Object.fromEntries(
    Object.entries(schedules).map(([name, entry]) => {
      return [name, 'worker' in entry ? { ...entry, worker: resolve(folder, entry.worker) } : entry]
    }),
  )
}

function checkListeners(
  document: ConfigDocument,
  backends: Backends,
  dataPath: DataPath,
): { listeners: Listener[]; listens: Listen[] } {
  const listeners: Listener[] = []
  const listens: Listen[] = []
  for (const [path, value] of document.list('listeners')) {
    const written = listenerSchema.safeParse(value).data
    if (written === undefined) continue
    const listener = backends.addTo(written, path)
    listeners.push(listener)
    checkNodeHoles(document, listener, path)
    const scheme = 'http' in listener ? 'http' : 'tcp'
    const text = 'http' in listener ? listener.http : listener.tcp
    const isUnix = unixPath(text) !== undefined
    if (isUnix) checkUnixPath(document, dataPath(unixPath(text)!), [...path, scheme])
    else if ('mode' in listener) document.add([...path, 'mode'], 'is only allowed for Unix sockets')
    if (!isUnix && parseAddress(text) === undefined) {
      document.add([...path, scheme], listenWords(text))
    }
    listens.push(...listenerListens(listener, document.file, path))
  }
  return { listeners, listens }
}

/** The system limit is 107 bytes, and the socket has a longer temporary name until it listens. */
const UNIX_PATH_BYTES_MAX = 90

function checkUnixPath(document: ConfigDocument, path: string, at: KeyPath): void {
  if (Buffer.byteLength(path) > UNIX_PATH_BYTES_MAX) {
    document.add(
      at,
      `its path ${path} is longer than ${UNIX_PATH_BYTES_MAX} bytes, the limit for a Unix socket; choose a shorter path`,
    )
  }
}

/** Routes are only required if a listener accepts HTTP. */
function checkRouteless(document: ConfigDocument): void {
  const routes = document.setting('routes')
  if (routes !== undefined && !(Array.isArray(routes) && routes.length === 0)) return
  const takesHttp = document.list('listeners').some(([, value]) => 'http' in Object(value))
  if (takesHttp)
    document.add(['routes'], 'needs at least one route, because a listener accepts HTTP')
}

/** Reports the first route, listener or schedule that needs a node when the map has none. */
function checkNodeless(document: ConfigDocument, mapFile: string): void {
  const users = [
    ...document.list('routes'),
    ...document.list('listeners'),
    ...schedulesIn(document),
    ...document.section('backends'),
  ]
  for (const [path, value] of [...users, ...document.section('commands')]) {
    const key = path[0] === 'commands' ? [] : nodeKeyOf(Object(value))
    if (key === undefined) continue
    const words = `needs a node, and ${formatFile(mapFile)} has none; add one under \`nodes\` there`
    document.add([...path, key].flat(), words)
    return
  }
}

function machinesWords(machines: readonly string[]): string {
  return `SQLite works on one machine only, and the nodes of the cluster file are on several (${machines.join(', ')}); use PostgreSQL: \`store: postgres://user:password@host/db\``
}

function exposedWords(host: string): string {
  return `the cluster file binds ${host}, which other machines can reach, but no key is set; set one (\`key: \${ARIES_CLUSTER_KEY}\`, made with \`openssl rand -base64 32\`) or use only 127.0.0.1`
}

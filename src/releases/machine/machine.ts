/** The configuration of a machine that accepts releases, and that of a release on this machine. */

import { dirname, isAbsolute, join, posix, resolve, sep } from 'node:path'
import { unixPath } from '../../base/address.ts'
import { ensureFolder } from '../../base/files.ts'
import type { ProjectVariables } from '../../base/project-variables.ts'
import { isSameButForScale } from '../../config/command-changes.ts'
import { ConfigDocument } from '../../config/document.ts'
import { currentEnvironment } from '../../config/environment.ts'
import { validate } from '../../config/issues.ts'
import { memberFiles, resolveKeys } from '../../config/keys.ts'
import { loadConfig } from '../../config/load.ts'
import { removeRetiredSettings } from '../../config/retired.ts'
import { mapSchema } from '../../config/schema/map.ts'
import { type ClusterMap, type Config, configSchema } from '../../config/schema.ts'
import { secretVariablesOf } from '../../config/secret-variables.ts'
import { isAbsent, standaloneMap } from '../../config/standalone.ts'
import { resolveStore, storeAtStart, storeProblem } from '../../config/store.ts'
import { Problems } from '../../config/text/problems.ts'
import type { NodeCode } from '../../member/release-follower.ts'
import type { Choice } from '../shared/ledger.ts'
import type { ReleaseFolder } from './folder.ts'
import { routeTermsOf } from './route-terms.ts'
import { pastOf } from './stored-release.ts'

const OWN_SETTINGS = {
  releases: true,
  map: true,
  key: true,
  keyFile: true,
  certificate: true,
  encryption: true,
  store: true,
} as const
/** Without a cluster file, these sections have the ports of the one front. */
const WITH_PORTS = { admin: true, gossip: true } as const

const LOST_DIRECTORY =
  'its tasks and workers work in the release, which is read-only, but it was pushed for the directory of the member; list the folders that they write to in `push.linkedFolders`, and push a new release (upgrade step 1 of 0.10.0 in CHANGELOG.md)'

export interface MachineSource {
  readonly file: string
  /** Overrides the cluster file that the configuration names. */
  readonly mapFile?: string
}

export interface Machine {
  readonly file: string
  /** `releases.folder`. Undefined: the setting was removed. */
  readonly folder: string | undefined
  readonly keys: Pick<Config, 'keys' | 'keyFile' | 'certificate'>
  readonly secretVariables: readonly string[]
  /** `required` holds for every release, and `preferred` for those that do not say. */
  readonly encryption: Config['encryption']
  /** Replaces the store of every release. That of a whole configuration does not: it may be out of date since the first push. */
  readonly store: string | undefined
  /** The file is a whole configuration, which serves until the first push. */
  readonly isWhole: boolean
  readonly map: MapSource
}

export interface MapSource {
  readonly file: string
  readonly map: ClusterMap
  /** The file does not exist, and the cluster is one front. */
  readonly isStandalone?: boolean
}

type LoadOptions = NonNullable<Parameters<typeof loadConfig>[1]>

/** Throws `ARIES_E_CONFIG`. */
export async function readMachine({ file, mapFile: named }: MachineSource): Promise<Machine> {
  const problems = new Problems(file)
  const written = await ConfigDocument.read(file, undefined, problems)
  const isWhole = written?.setting('listeners') !== undefined
  const names = Object.keys({ ...OWN_SETTINGS, ...WITH_PORTS }).filter(
    (name) => !isWhole || name !== 'store',
  )
  const document =
    written && (await ConfigDocument.read(file, await currentEnvironment(), problems, names))
  if (!written || !document) throw problems.toError()
  if (!isWhole) refuseProjectSettings(written)
  const schema = configSchema.pick({ ...OWN_SETTINGS, ...WITH_PORTS }).loose()
  const settings = validate(schema, document)
  if (!settings) throw problems.toError()
  const keys = await resolveKeys(document, { ...settings, key: document.verbatim('key') })
  if (problems.count === 0 && settings.releases && keys.keys.length === 0) {
    document.add(['releases'], 'needs a cluster key; set `key` or `keyFile`')
  }
  const store = isWhole || document.setting('store') === undefined ? undefined : settings.store
  const storeWords = store === undefined ? undefined : storeProblem(store)
  if (storeWords) document.add(['store'], storeWords)
  if (problems.count > 0) throw problems.toError()
  const here = dirname(file)
  const mapFile = named ?? resolve(here, settings.map)
  const standalone =
    !named && isAbsent(mapFile) && standaloneMap(written, mapFile, problems, settings)
  const map = standalone ? validate(mapSchema, standalone) : await readMap(mapFile)
  if (!map) throw problems.toError()
  return {
    file,
    folder: settings.releases && resolve(here, settings.releases.folder),
    keys: { ...keys, certificate: settings.certificate && memberFiles(settings.certificate, here) },
    secretVariables: secretVariablesOf(document),
    encryption: settings.encryption,
    store: store && resolveStore(store, (path) => resolve(here, path)),
    isWhole,
    map: { file: mapFile, map, isStandalone: Boolean(standalone) },
  }
}

function refuseProjectSettings(document: ConfigDocument): void {
  removeRetiredSettings(document)
  const words =
    'has no effect in the configuration of a machine; move it to the configuration of the project'
  for (const [name, value] of Object.entries(Object(document.data))) {
    if (name in OWN_SETTINGS) continue
    const isPort = name in WITH_PORTS && Object.keys(Object(value)).join() === 'port'
    if (!isPort) document.add([name], words, 'key')
  }
}

/** Throws `ARIES_E_CONFIG`. */
export async function readMap(file: string): Promise<ClusterMap> {
  const problems = new Problems(file)
  const document = await ConfigDocument.read(file, await currentEnvironment(), problems)
  const map = document && validate(mapSchema, document)
  if (!map) throw problems.toError()
  return map
}

/** Undefined: the release has no cluster file. */
export async function mapOf(
  folder: ReleaseFolder,
  release: string,
): Promise<MapSource | undefined> {
  const { map } = await folder.summaryOf(release)
  if (map === undefined) return undefined
  const file = join(folder.pathOf(release), map)
  return { file, map: await readMap(file) }
}

/** The cluster file with the highest epoch: the machine's own, or a pushed one. */
export async function activeMap(
  machine: Machine,
  folder: ReleaseFolder,
  { map }: Choice,
): Promise<MapSource> {
  const isPushed = map && map.epoch >= machine.map.map.epoch
  return (isPushed && (await mapOf(folder, map.release))) || machine.map
}

/** Throws `ARIES_E_CONFIG`. */
export async function loadRelease(
  machine: Machine,
  folder: ReleaseFolder,
  {
    release,
    map,
    variables,
  }: {
    readonly release: string
    readonly map: MapSource
    readonly variables: ProjectVariables | undefined
  },
  options: LoadOptions = {},
): Promise<Config> {
  const root = folder.pathOf(release)
  const summary = await folder.summaryOf(release)
  const { config: path } = summary
  // From the root, `..` leads nowhere, so no relative path leaves the folder of the machine.
  const dataPath = (data: string): string =>
    isAbsolute(data)
      ? resolve(data)
      : join(machine.folder!, posix.resolve('/', dirname(path), data))
  const config = await loadConfig(join(root, path), {
    isStored: true,
    ...options,
    mapFile: map.file,
    ...(map.isStandalone && { texts: new Map([[map.file, JSON.stringify(map.map)]]) }),
    machine: {
      keys: machine.keys,
      keysFolder: dirname(machine.file),
      secretVariables: machine.secretVariables,
      store: machine.store,
      variables,
      dataPath,
    },
  })
  if (machine.isWhole) options.warnings?.push(...(await ignoredStoreWarnings(machine, config)))
  // A folder that the project has for its logs or sockets is not on the machine yet.
  const sockets = config.listeners.map((each) => unixPath('http' in each ? each.http : each.tcp))
  for (const file of [config.accessLog?.file, ...sockets]) {
    if (file?.startsWith(machine.folder! + sep)) ensureFolder(dirname(file))
  }
  const { linkedFolders, nodeEnv, keepAssetsMs } = config.push
  const folders = config.jobs.folders.map((each) =>
    (each + sep).startsWith(root + sep) ? folder.current + each.slice(root.length) : each,
  )
  const { hasLostDirectory, hasKeptNoAssets } = await pastOf(summary, config.file)
  const upgradeNotes = [
    ...(config.upgradeNotes ?? []),
    ...(hasLostDirectory ? [LOST_DIRECTORY] : []),
  ].map((note) => `release ${release}: ${note}`)
  options.warnings?.push(...upgradeNotes)
  return {
    ...config,
    upgradeNotes,
    ...(hasLostDirectory && { hasLostDirectory }),
    release,
    codeRelease: release,
    codeStart: { cwd: root, nodeEnv },
    ...(variables && { variables }),
    pushedFiles: {
      root,
      links: linkedFolders.map((path) => join(root, path)),
      keptFolder: folder.keptFolder,
      routes: routeTermsOf(config, root),
      keepAssetsMs: hasKeptNoAssets ? 0 : keepAssetsMs,
    },
    releases: { folder: machine.folder! },
    machineFiles: [machine.file, machine.map.file],
    ...(map.isStandalone && { isStandalone: true }),
    ...(machine.store !== undefined && { hasMachineStore: true }),
    encryption:
      machine.encryption === 'required' ? 'required' : (config.encryption ?? machine.encryption),
    jobs: { ...config.jobs, folders },
  }
}

/** An operator who writes a new address into a whole configuration must learn that the address has no effect there. */
async function ignoredStoreWarnings({ file }: Machine, config: Config): Promise<string[]> {
  const env = await currentEnvironment()
  const store = (await ConfigDocument.read(file, env, new Problems(file), ['store']))?.setting(
    'store',
  )
  if (typeof store !== 'string' || storeProblem(store) !== undefined) return []
  const own = resolveStore(store, (path) => resolve(dirname(file), path))
  if (storeAtStart(own) === storeAtStart(config.store)) return []
  return [
    `${file} names another store than the release, and the store of the release is used; to use the store of that file, remove \`listeners\` and the other settings of the project from the file`,
  ]
}

/** Names the modules in the folder of the running release if that has the same code, so that no deploy is needed. */
export async function withRunningCode(
  config: Config,
  folder: ReleaseFolder,
  code: NodeCode | undefined,
): Promise<Config> {
  const { release } = config
  const running = code?.release
  if (release === undefined || running === undefined || running === release) return config
  const [own, other] = await Promise.all([folder.summaryOf(release), folder.summaryOf(running)])
  if (own.codeHash !== other.codeHash) return config
  const moved = <T>(value: T): T =>
    JSON.parse(JSON.stringify(value).replaceAll(release, running)) as T
  const classes = new Map(moved([...config.classes]))
  const tasks = new Map(moved([...config.tasks]))
  // A class or task keeps its name when its route names a file in another folder. That is new code, too.
  const old = code!.modules
  const hasOtherFile =
    [...classes].some(([name, { file }]) => (old?.classes.get(name)?.file ?? file) !== file) ||
    [...tasks].some(([name, file]) => (old?.tasks.get(name) ?? file) !== file)
  const commands = Array.from(config.commands ?? [], ([name, command]) => {
    return [name, { ...command, cwd: moved(command.cwd) }] as const
  })
  const hasOtherCommand = commands.some(
    ([name, command]) => !isSameButForScale(old?.commands?.get(name), command),
  )
  const codeStart = moved(config.codeStart!)
  // Only new processes get another working directory or `NODE_ENV`.
  const startsOtherwise = JSON.stringify(old?.codeStart ?? codeStart) !== JSON.stringify(codeStart)
  if (hasOtherFile || hasOtherCommand || startsOtherwise) return config
  return {
    ...config,
    codeRelease: running,
    codeStart,
    classes,
    tasks,
    ...(config.commands && { commands: new Map(commands) }),
    ...(config.project && { project: moved(config.project) }),
  }
}

/**
 * A release before it is accepted. An epoch never goes back, so the cluster file waits. The modules that the release
 * removes stay, because fronts still send to them.
 */
export function staged(config: Config, before: Config): Config {
  const isOwn = (file: string): boolean => file !== before.project?.file
  const { isStandalone: _, ...settings } = config
  const removed = Array.from(before.commands ?? [], ([name, command]) => {
    return [name, { ...command, isRemoved: true }] as const
  })
  return {
    ...settings,
    map: before.map,
    mapFile: before.mapFile,
    ...(before.isStandalone && { isStandalone: true }),
    // Otherwise `aries status` would warn that the members differ.
    fingerprint: before.fingerprint ?? 0,
    classes: new Map([
      ...[...before.classes].filter(([, { file }]) => isOwn(file)),
      ...config.classes,
    ]),
    tasks: new Map([...[...before.tasks].filter(([, file]) => isOwn(file)), ...config.tasks]),
    ...(before.commands && { commands: new Map([...removed, ...(config.commands ?? [])]) }),
  }
}

/** A member's check of a release: whether it can run the release, and what would change. */
import { hostname } from 'node:os'
import { dirname, resolve } from 'node:path'
import { serialize } from 'node:v8'
import { entryUrl } from '../../base/child-process.ts'
import { toAriesError } from '../../base/errors.ts'
import { folderProblem } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import type { ProjectVariables, Values } from '../../base/project-variables.ts'
import { areOnlyScaled, movedCommands } from '../../config/command-changes.ts'
import { ConfigDocument } from '../../config/document.ts'
import { currentEnvironment, environmentEdits } from '../../config/environment.ts'
import { projectFolderOf } from '../../config/find.ts'
import { resolveKeys } from '../../config/keys.ts'
import { placeOfBefore } from '../../config/linked-folders.ts'
import { mapRefusal } from '../../config/map.ts'
import { restartNote } from '../../config/restart.ts'
import { nameOfRoute, usesAcme } from '../../config/routes.ts'
import { type Config, configSchema } from '../../config/schema.ts'
import { sqliteFile, storeAtStart, storeTlsProblem } from '../../config/store.ts'
import { Problems } from '../../config/text/problems.ts'
import type { ServingMember } from '../../member/release-follower.ts'
import { openCommands } from '../../node/commands/guards.ts'
import { missingPrograms } from '../../node/commands/missing-programs.ts'
import { nodeVersionWarnings } from '../../node/commands/node-version.ts'
import { LowStart, lowStartMs } from '../../programs/low-start.ts'
import { type Choice, isUrgent, type Ledger } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Findings } from '../shared/steps.ts'
import { beforeProblemOf, withheldVariablesOf } from './before-jobs.ts'
import type { ReleaseFolder } from './folder.ts'
import { checkLinkedFolders, makeLinkedFolders } from './linked-folders.ts'
import {
  activeMap,
  loadRelease,
  type Machine,
  type MapSource,
  mapOf,
  withRunningCode,
} from './machine.ts'
import { resultOf, startProcess } from './own-process.ts'

/** They are compared by themselves, or belong to the machine. */
const NOT_LISTED = ['routes', 'commands', 'map', 'key', 'keyFile', 'certificate', 'releases']

/** Other values, such as `production`, are also words of Aries' messages. */
const MAY_BE_SECRET = /^(?![a-z]*$).{8}/s

export interface Check {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly machine: Machine
  readonly folder: ReleaseFolder
  readonly local: Choice
  readonly ledger: Ledger
  readonly log: Logger
  /** Undefined: the member waits for its first release. */
  readonly serving: ServingMember | undefined
  readonly release: string
  readonly variables: ProjectVariables | undefined
  readonly isRollback: boolean
}

export interface Checked {
  readonly findings: Findings
  readonly map: MapSource
  /** The member is a node that does not run the code of the accepted release. */
  readonly isBehind: boolean
}

/** Throws `ARIES_E_RELEASE_REFUSED` with the objections. Files have the names that they have in the project. */
export async function checkRelease(check: Check): Promise<Checked> {
  const inRelease = new RegExp(`[^\\s'"(]*${check.release}/`, 'g')
  try {
    const { findings, ...others } = await examine(check)
    const warnings = findings.warnings.map((each) => each.replace(inRelease, ''))
    return { ...others, findings: { ...findings, warnings } }
  } catch (error) {
    const { message } = toAriesError(error)
    const values = check.variables?.values ?? {}
    const hints = Object.keys(values)
      .filter((name) => message.includes(`variable ${name} is not set`))
      .map(
        (name) =>
          `\`$\{${name}}\` reads the environment of the machine, and not \`aries env\`; your code has ${name} without it, and the line of a command can use \`$${name}\``,
      )
    return refuse([withoutValues(message.replace(inRelease, ''), values), ...hints].join('\n'))
  }
}

/** The error of a module may quote a secret, and goes into the history. */
function withoutValues(text: string, values: Values): string {
  return Object.entries(values)
    .filter(([, value]) => MAY_BE_SECRET.test(value))
    .toSorted(([, a], [, b]) => b.length - a.length)
    .reduce((rest, [name, value]) => rest.replaceAll(value, () => `$${name}`), text)
}

async function examine(check: Check): Promise<Checked> {
  const { id, role, machine, folder, serving, release } = check
  const active = await activeMap(machine, folder, check.local)
  const pushed = check.isRollback ? undefined : await mapOf(folder, release)
  const map = pushed ? nextMap(active, pushed) : active
  const warnings: string[] = []
  const loaded = await loadRelease(
    machine,
    folder,
    { release, map, variables: check.variables },
    { warnings, isStored: check.isRollback },
  )
  const config = await withRunningCode(loaded, folder, serving?.code?.())
  const before = serving?.member.config
  await checkLasting(config, check)
  if (!check.isRollback) await checkStoreTls(config, check)
  const storeFile = usesStore(config) ? sqliteFile(config.store) : undefined
  warnings.push(...(await checkLinkedFolders(config, check, storeFile)))
  // A module may write to them while it loads.
  await makeLinkedFolders(config, folder)
  const isNew = (kind: 'classes' | 'tasks'): boolean =>
    [...config[kind].keys()].some((name) => !before?.[kind].has(name))
  const addsModules = isNew('classes') || isNew('tasks')
  const { isBehind, needsDeploy: hasOtherCode } = codeStanding(check, config)
  // A rollback is the way out of an outage, so a new value that breaks the code must not stop it.
  const hasOldEnvironment =
    !check.isRollback &&
    (serving?.code?.().modules?.environmentEdits ?? Infinity) < environmentEdits()
  const needsDeploy = hasOtherCode || hasOldEnvironment
  if (role === 'front') warnings.push(...(await checkFront(config, before)))
  else {
    // A schedule changes without a deploy, and holds no rollback up.
    const schedules = check.isRollback ? {} : config.schedules
    await checkPrograms({ ...config, schedules, ...(!needsDeploy && { commands: new Map() }) }, id)
    // The running copies stay, and the release may add a guard.
    if (!needsDeploy && !check.isRollback) {
      const open = openCommands(config, serving?.view.self.copies ?? [])
      if (open.length > 0) refuse(open.join('\n'))
    }
    if (needsDeploy && !check.isRollback)
      warnings.push(...(await nodeVersionWarnings(config, folder.pathOf(release))))
    if (needsDeploy || addsModules) warnings.push(...(await checkModules(config, check)))
    const why = serving ? undefined : await storeProblemOf(config, check.log)
    if (why !== undefined) refuse(`${machine.store ? machine.file : config.file}: store: ${why}`)
  }
  const getsFirstNodes = before?.map.nodes.length === 0 && config.map.nodes.length > 0
  const lists = ({ map: members }: Pick<Config, 'map'>): boolean =>
    members[`${role}s`].some((member) => member.id === id)
  const changes = changesOf(serving, config)
  const findings = {
    ...changes,
    losses: [...changes.losses, ...(await lostFiles(serving, config))],
    storeProblem: getsFirstNodes ? await storeProblemOf(config, check.log) : undefined,
    environments: role === 'node' ? await environmentsOf(config, before) : undefined,
    hasLostDirectory: check.isRollback && config.hasLostDirectory,
    warnings,
    restartNote: serving && restartNote(role, id, serving.member.started, config),
    epochs: { pushed: pushed?.map.epoch, active: active.map.epoch },
    leaves: !lists(config) && (lists(active) || config.map.join === undefined),
    lacksMap: check.ledger.map !== undefined && !folder.has(check.ledger.map.release),
    needsDeploy,
    hasOldEnvironment,
    hasModules: config.classes.size + config.tasks.size + (config.commands?.size ?? 0) > 0,
    addsModules,
    removesClasses: [...(before?.classes.keys() ?? [])].some((name) => !config.classes.has(name)),
    replacedClasses: before && !check.isRollback ? replacedClasses(before, config) : undefined,
    onlyScales:
      !needsDeploy &&
      before &&
      areOnlyScaled(before, config) &&
      changes.settings.every((name) => name === 'backends'),
    movedCommands: before && movedCommands(before, config),
    trialMs: config.deploy.trialMs,
    rollout: 'parallel' as const,
    beforeProblem: role === 'node' ? await beforeProblemOf(config) : undefined,
    beforePlace: placeOfBefore(config),
    withheldVariables: withheldVariablesOf(config),
    hasCheck: config.push.check !== undefined,
    checkTimeoutMs: config.push.checkTimeoutMs,
  }
  return { findings, map, isBehind }
}

/** Whether a node needs a deploy to run the configuration. `isBehind`: see `Checked`. Pure. */
export function codeStanding(
  { role, local, ledger, serving }: Pick<Check, 'role' | 'local' | 'ledger' | 'serving'>,
  { codeRelease, variables }: Config,
): { isBehind: boolean; needsDeploy: boolean } {
  const running = serving?.code?.()
  const isBehind =
    running !== undefined &&
    (local.accepted !== ledger.accepted || running.release !== serving!.member.config.codeRelease)
  // Only a deploy compares the versions of the stored states, which the accepted release may have raised.
  return {
    isBehind,
    needsDeploy:
      role === 'node' &&
      (codeRelease !== running?.release ||
        variables?.id !== running?.modules?.variables?.id ||
        isBehind),
  }
}

function nextMap(active: MapSource, pushed: MapSource): MapSource {
  const isStale = pushed.map.epoch < active.map.epoch && pushed.map.cluster === active.map.cluster
  if (isStale) return active
  const why = mapRefusal(active.map, pushed.map)
  return why === undefined ? pushed : refuse(`${pushed.file}: ${why}`)
}

/** The store and the key stay the same. A push reaches nodes one by one, so they would own workers in two stores. */
async function checkLasting(config: Config, { machine, serving }: Check): Promise<void> {
  const problems = new Problems(config.file)
  const env = await currentEnvironment()
  const document = await ConfigDocument.read(config.file, env, problems, [
    'key',
    'keyFile',
    'store',
  ])
  if (!document) throw problems.toError()
  const before = serving?.member.started
  // A member may have run on while its machine got another store, as fronts do.
  const isKnown = [before, serving?.member.config].some(
    (each) => each && storeAtStart(each.store) === storeAtStart(config.store),
  )
  if (before && usesStore(before) && !isKnown && machine.store === undefined) {
    const [old, now] = [before, config].map(({ store }) => sqliteFile(store) ?? 'PostgreSQL')
    const which = old === now ? 'another database' : `${now} in place of ${old}`
    document.add(
      ['store'],
      `a push cannot change the store, and the project names ${which}; keep the \`store\` that the cluster uses. If the store has a new address, stop all nodes, and set \`store\` in the configuration of each machine; see docs/guides/storage.md`,
    )
  }
  // A key file that the machine does not have is that of the computer that pushes.
  const file = document.setting('keyFile')
  const keyFile = typeof file === 'string' ? resolve(dirname(machine.file), file) : undefined
  const scratch = ConfigDocument.parse(config.file, '{}', undefined, new Problems(config.file))!
  const { keys } = await resolveKeys(scratch, { key: document.verbatim('key'), keyFile })
  if (keys.length > 0 && !keys.some((key) => machine.keys.keys.includes(key))) {
    const words = 'a push cannot change the cluster key; `aries keys rotate` does that'
    document.add([keyFile ? 'keyFile' : 'key'], words)
  }
  if (problems.count > 0) throw problems.toError()
}

function usesStore(config: Config): boolean {
  return config.map.nodes.length > 0 || config.map.join !== undefined || usesAcme(config)
}

/** Fronts open the store only for certificates, and only if there are no nodes. */
async function checkStoreTls(config: Config, { role, machine }: Check): Promise<void> {
  if (role === 'front' && (config.map.nodes.length > 0 || !usesAcme(config))) return
  const why = await storeTlsProblem(config.store, await currentEnvironment())
  if (why !== undefined) refuse(`${machine.store ? machine.file : config.file}: store: ${why}`)
}

/** No later push could correct the first store, because that push would need it. */
async function storeProblemOf({ store: url }: Config, log: Logger): Promise<string | undefined> {
  const sqlite = sqliteFile(url)
  if (sqlite) {
    const why = folderProblem(dirname(sqlite))
    return why && `${dirname(sqlite)} cannot be used: ${why}`
  }
  try {
    const { openStore } = await import('../../store/drivers/open.ts')
    await (await openStore({ log }, url)).close()
    return undefined
  } catch (error) {
    return toAriesError(error).message
  }
}

async function checkModules(
  config: Config,
  { folder, ledger, release, isRollback }: Check,
): Promise<string[]> {
  const { addOnProblem } = await folder.summaryOf(release)
  if (addOnProblem && !isRollback) refuse(addOnProblem)
  const { file, host, classes, tasks, project, keys, codeStart, variables } = config
  // The command has run the build.
  const input = { file, host, classes, tasks, project: project && { ...project, build: undefined } }
  const entry = entryUrl('cli/check/modules-process.ts')
  const lowMs = isRollback || isUrgent(ledger) ? 0 : lowStartMs()
  const child = startProcess(
    entry,
    // A deploy gives the modules the same time.
    [`${lowMs + host.requestTimeoutMs}`],
    serialize({ ...input, keys, codeStart, variables }),
    codeStart ?? {},
  )
  const start = child.pid === undefined ? undefined : new LowStart(child.pid, lowMs)
  const warnings = await resultOf<string[]>(child).finally(() => start?.end())
  return [...(project?.warnings ?? []), ...warnings]
}

async function checkPrograms(config: Config, node: string): Promise<void> {
  const problems = await missingPrograms(config, node)
  if (problems.length > 0) refuse(problems.map((each) => `on ${hostname()}, ${each}`).join('\n'))
}

/** Does what a front does before it applies a configuration. */
async function checkFront(config: Config, before: Config | undefined): Promise<string[]> {
  const { probeNew } = await import('../../front/front.ts')
  const { missingFiles } = await import('../../front/files/missing-files.ts')
  const { checkCertificates } = await import('../../front/listeners/certificates.ts')
  const { listenerKey, parseListener } = await import('../../front/listeners/listen.ts')
  const { checkAccessFile } = await import('../../front/telemetry/access-log.ts')
  const warnings = await checkCertificates(config)
  if (config.accessLog) await checkAccessFile(config.accessLog.file)
  const open = (before?.listeners ?? []).map(parseListener)
  const ports = new Map(open.map((each) => [listenerKey(each), each.port]))
  await probeNew(config.listeners.map(parseListener), ports)
  return [...warnings, ...(await missingFiles(config))]
}

function changesOf(
  serving: ServingMember | undefined,
  config: Config,
): Pick<Findings, 'routes' | 'commands' | 'settings'> & { losses: string[] } {
  const before = serving?.member.config
  const [old, now] = [before ? routesOf(before) : new Map<string, string>(), routesOf(config)]
  const routes = differences(old, now)
  const commands = differences(before ? commandsOf(before) : new Map(), commandsOf(config))
  if (!before) return { routes, commands, settings: [], losses: [] }
  const isChanged = (name: string): boolean =>
    textOf(before, before[name as keyof Config]) !== textOf(config, config[name as keyof Config])
  const settings = Object.keys(configSchema.shape).filter(
    (name) => !NOT_LISTED.includes(name) && isChanged(name),
  )
  // The first route that matches is used, so their order counts.
  const order = (own: Map<string, string>): string =>
    [...own.keys()].filter((name) => old.has(name) && now.has(name)).join()
  if (order(old) !== order(now)) settings.push('the order of the routes')
  const { recent = [], targets = {} } = serving.traffic?.() ?? {}
  const hasTraffic =
    recent.length > 0 || Object.values(targets).some(({ requests }) => requests > 0)
  const listeners = addressesOf(before).filter((each) => !addressesOf(config).includes(each))
  const losses = [
    ...routes.removed.filter((name) => recent.includes(name)).map((name) => `the route ${name}`),
    ...(hasTraffic ? listeners.map((address) => `the listener ${address}`) : []),
  ]
  return { routes, commands, settings, losses }
}

/** The state of workers belongs to the name of their module's file. A project has migrations for its own classes. */
function replacedClasses(before: Config, now: Config): Findings['replacedClasses'] {
  const onlyIn = ({ classes, project }: Config, other: Config): string[] =>
    Array.from(classes)
      .filter(([name, { file }]) => file !== project?.file && !other.classes.has(name))
      .map(([name]) => name)
  const [removed, added] = [onlyIn(before, now), onlyIn(now, before)]
  return removed.length > 0 && added.length > 0 ? { removed, added } : undefined
}

type TextsByName = ReadonlyMap<string, string>

function differences(old: TextsByName, now: TextsByName): Findings['routes'] {
  return {
    added: [...now.keys()].filter((name) => !old.has(name)),
    changed: [...now.keys()].filter((name) => old.has(name) && old.get(name) !== now.get(name)),
    removed: [...old.keys()].filter((name) => !now.has(name)),
  }
}

function commandsOf(config: Config): TextsByName {
  return new Map(Array.from(config.commands ?? [], ([name, each]) => [name, textOf(config, each)]))
}

/** The busy routes whose files the release lacks, as after a forgotten build. */
async function lostFiles(serving: ServingMember | undefined, config: Config): Promise<string[]> {
  const { recent = [] } = serving?.traffic?.() ?? {}
  if (recent.length === 0) return []
  const { lacksFiles } = await import('../../front/files/missing-files.ts')
  const lacking = async ({ routes, pushedFiles }: Config): Promise<Set<string>> => {
    const names = new Set<string>()
    for (const route of routes) {
      const name = nameOfRoute(route)
      if (recent.includes(name) && (await lacksFiles(route, pushedFiles?.links))) names.add(name)
    }
    return names
  }
  const [now, before] = [await lacking(config), await lacking(serving!.member.config)]
  return [...now]
    .filter((name) => !before.has(name))
    .map((name) => `the files of the route ${name}`)
}

function addressesOf({ listeners }: Config): string[] {
  return listeners.map((each) => ('http' in each ? each.http : each.tcp))
}

/** Routes with the same host and path share their name. */
function routesOf(config: Config): Map<string, string> {
  return new Map(
    Array.from(Map.groupBy(config.routes, nameOfRoute), ([name, routes]) => {
      return [
        name,
        textOf(
          config,
          routes.map((route) => ({ ...route, position: undefined })),
        ),
      ]
    }),
  )
}

/** The same for the same setting in the folder of any release. */
function textOf({ file, release = '', codeRelease = '' }: Config, setting: unknown): string {
  const text = JSON.stringify(setting instanceof Map ? [...setting] : setting) ?? ''
  return text.replaceAll(codeRelease, release).replaceAll(projectFolderOf(file), '')
}

/** A built project needs no `CLOUDFLARE_ENV` on the machines, so without one the running build tells what is wanted. */
async function environmentsOf(
  { project }: Config,
  before: Config | undefined,
): Promise<Findings['environments']> {
  if (!project) return undefined
  const variable = (await currentEnvironment())['CLOUDFLARE_ENV']
  return {
    running: variable || (project.isBuilt ? before?.project?.builtFor : ''),
    built: project.builtFor,
  }
}

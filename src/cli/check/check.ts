import { accessSync, constants, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { describeRoutes } from '../../admin/describe-routes.ts'
import { backendText, copiesText, count, requestsText, routesTable } from '../../admin/text.ts'
import { folderProblem, reasonOf } from '../../base/files.ts'
import { backendsOf } from '../../config/backends.ts'
import { currentEnvironment } from '../../config/environment.ts'
import { loadPlatform } from '../../config/project-platform.ts'
import { positionOf, usesAcme } from '../../config/routes.ts'
import { COPIES_MAX } from '../../config/schema/plain.ts'
import type { Config } from '../../config/schema.ts'
import { serviceUserOf } from '../../config/service.ts'
import { sqliteFile, storeTlsProblem, storeWarnings } from '../../config/store.ts'
import { formatFile, Problems } from '../../config/text/problems.ts'
import { virtualAddressesOf } from '../../config/virtual-addresses.ts'
import { missingFiles } from '../../front/files/missing-files.ts'
import { checkCertificates } from '../../front/listeners/certificates.ts'
import { missingPrograms } from '../../node/commands/missing-programs.ts'
import { acceptsReleases, loadServedConfig } from '../members/releases.ts'
import { type ConfigOptions, configFileOf, mapFileOf } from '../terminal/options.ts'
import { print, printJson, remark } from '../terminal/output.ts'
import { becomeUser } from './become-user.ts'
import { loadForOthers, writtenForOthers } from './elsewhere.ts'
import { heapLines } from './heap.ts'
import { loadModules } from './modules.ts'
import { routeWarnings } from './routes.ts'
import { sandboxWarnings } from './sandbox.ts'
import { virtualAddressLines, virtualAddressWarnings } from './virtual-addresses.ts'

/** Why a node cannot open its store file. Undefined if it can, or if the store is a server. */
function storeFileProblem({ store }: Pick<Config, 'store'>): string | undefined {
  const file = sqliteFile(store)
  if (file === undefined) return undefined
  const found = statSync(file, { throwIfNoEntry: false })
  if (found?.isDirectory()) return `${file} is a folder; name a file in it`
  try {
    if (found) accessSync(file, constants.R_OK | constants.W_OK)
  } catch (error) {
    return `${file} cannot be used: ${reasonOf(error)}`
  }
  // The folder must be writable even if the file exists: SQLite creates files beside it.
  const why = folderProblem(dirname(file))
  return why && `${dirname(file)} cannot be used: ${why}`
}

function mayHaveNodes({ map }: Pick<Config, 'map'>): boolean {
  return map.nodes.length > 0 || map.join !== undefined
}

/** A warning when fronts on several machines would each obtain certificates of their own. */
function ownStoreWarnings(config: Pick<Config, 'store' | 'listeners' | 'map'>): string[] {
  const machines = new Set(config.map.fronts.map(({ host }) => host))
  if (!usesAcme(config) || mayHaveNodes(config) || machines.size < 2) return []
  return sqliteFile(config.store) === undefined
    ? []
    : [
        'store: fronts on several machines need PostgreSQL, or a node, to share certificates; otherwise each machine orders its own certificates by ACME',
      ]
}

/** Such a key looks like the right one. */
function keyWarnings({ keys }: Pick<Config, 'keys'>): string[] {
  return keys.some((key) => /^[\s"']|[\s"']$/.test(key))
    ? [
        'key: has a carriage return, a byte-order mark, a space or a quote at one end, probably by mistake; before you change the key, see docs/reference/keys.md',
      ]
    : []
}

/** Warnings only: nodes start without these folders and refuse their jobs. */
function jobFolderWarnings({ jobs }: Pick<Config, 'jobs'>): string[] {
  return jobs.folders.flatMap((folder, i) => {
    const isFolder = statSync(folder, { throwIfNoEntry: false })?.isDirectory()
    return isFolder
      ? []
      : [`jobs.folders[${i}]: there is no folder ${folder}, so its jobs cannot run`]
  })
}

/** Throws `ARIES_E_CONFIG` if members cannot use the certificate. */
async function memberCertificateWarnings({
  certificate: files,
}: Pick<Config, 'certificate'>): Promise<string[]> {
  if (files === undefined) return []
  const { MemberCertificate } = await import('../../net/member-certificate.ts')
  const certificate = new MemberCertificate(files)
  await certificate.current()
  return certificate.note === undefined ? [] : [certificate.note]
}

async function projectWarnings({ project }: Pick<Config, 'project'>): Promise<readonly string[]> {
  if (!project) return []
  const platform = await loadPlatform()
  return [...project.warnings, ...(await platform.checkFiles(project))]
}

/** A project changes the time zone and locale of the tasks and workers beside it. */
function localeWarnings({ project, locale, tasks, classes }: Config): string[] {
  if (!project || locale !== undefined) return []
  const files = [...tasks.values(), ...[...classes.values()].map(({ file }) => file)]
  if (files.every((file) => file === project.file)) return []
  return [
    'locale: because this configuration has a Cloudflare project, all tasks and workers use UTC and English formats; set `locale: system` to use the time zone and formats of the machine, or `locale: cloudflare` to keep this',
  ]
}

/** Where the TCP listeners with servers lead. */
function tcpLines({ listeners }: Pick<Config, 'listeners'>): string[] {
  return listeners.flatMap((listener) => {
    const targets = backendsOf(listener).map(backendText).filter(Boolean).join(', ')
    return 'tcp' in listener && targets ? [`TCP at ${listener.tcp} goes to ${targets}`] : []
  })
}

/** Leaves out the line of a command, because a list has the values of its variables. */
function commandLines({ commands }: Pick<Config, 'commands'>): string[] {
  return Array.from(commands?.values() ?? [], (command) => {
    const { name, copies, copiesMax = COPIES_MAX, count: total, pin, lifecycle } = command
    if (total !== undefined)
      return `the command ${name} has ${copiesText(total)} ${pin ? `on ${pin.join(' or ')}` : 'in the cluster'}, with ${lifecycle}`
    const where = pin?.join(' and on ') ?? 'each node'
    const number = copies === 'auto' ? `1 to ${copiesText(copiesMax)}` : copiesText(copies)
    return `the command ${name} has ${number} on ${where}, with ${lifecycle}`
  })
}

interface CheckOptions extends ConfigOptions {
  readonly member?: 'front' | 'node'
  readonly json?: boolean
}

export async function check(options: CheckOptions): Promise<void> {
  const serviceUser = serviceUserOf(configFileOf(options))
  if (serviceUser !== undefined) {
    const how = becomeUser(serviceUser)
      ? `checking as ${serviceUser}, the user of the service`
      : 'checking as the current user; `sudo aries check` checks as the user of the service'
    if (!options.json) remark(how)
  }
  const readings: string[] = []
  const valueWarnings: string[] = []
  const found = { conversions: readings, warnings: valueWarnings }
  const isOfMachine = serviceUser ?? options.member ?? options.map
  const written = isOfMachine ? undefined : await writtenForOthers(configFileOf(options))
  const config = await (written
    ? loadForOthers(written, found)
    : loadServedConfig(configFileOf(options), { ...mapFileOf(options), ...found }))
  if (config === undefined) return printUnchecked(written!.file, valueWarnings, options)
  const certificateWarnings =
    options.member === 'node'
      ? []
      : await checkCertificates(config).catch((error: Error) => {
          if (!written || !/ENOENT|EACCES/.test(error.message)) throw error
          return [`on this computer, ${error.message}; a push checks the files of the machines`]
        })
  if (options.member !== undefined) {
    await memberCertificateWarnings(config)
    const store = options.member === 'node' && sqliteFile(config.store)
    if (store) (await import('../../store/drivers/sqlite/migrate.ts')).checkStoredSchema(store)
    const { file } = config
    if (options.json) printJson({ file })
    else print(`${formatFile(file)} is valid for a ${options.member}`)
    return
  }
  const moduleWarnings = await checkFiles(config, {
    isStored: await acceptsReleases(configFileOf(options)),
    isElsewhere: written !== undefined,
  })
  const warnings = [
    ...new Set([
      ...(await projectWarnings(config)),
      ...localeWarnings(config),
      ...moduleWarnings,
      ...(await missingPrograms(config)).map((problem) => `on this machine, ${problem}`),
      ...routeWarnings(config),
      ...valueWarnings,
      ...virtualAddressWarnings(config),
      ...(await missingFiles(config)),
      ...(serviceUser === undefined ? [] : sandboxWarnings(config)),
      ...keyWarnings(config),
      ...jobFolderWarnings(config),
      ...storeWarnings(config.store, await currentEnvironment()),
      ...ownStoreWarnings(config),
      ...certificateWarnings,
      ...(await memberCertificateWarnings(config)),
    ]),
  ]
  for (const warning of options.json ? [] : warnings) remark(`warning: ${warning}`)
  const { file, mapFile, map } = config
  if (options.json) {
    const members = [...map.nodes, ...map.fronts].map((member) => member.id)
    const { cluster, epoch } = map
    const routes = describeRoutes(config).map((route, i) => {
      return { ...route, takes: requestsText(config.routes[i]!) }
    })
    const addresses = map.virtualAddresses && { virtualAddresses: virtualAddressesOf(map) }
    printJson({ file, mapFile, cluster, epoch, members, ...addresses, routes, warnings, readings })
    return
  }
  print(
    `${formatFile(file)} is valid: ${count(new Set(config.routes.map(positionOf)).size, 'route')}`,
  )
  for (const reading of readings) print(`  ${reading}`)
  print(
    config.isStandalone
      ? `there is no cluster file: one front, with its admin API at 127.0.0.1:${map.fronts[0]!.admin}`
      : `${formatFile(mapFile)} is valid: cluster ${map.cluster}, epoch ${map.epoch}, ${count(map.nodes.length, 'node')}, ${count(map.fronts.length, 'front')}${map.join ? `, up to ${map.join.max} more may join` : ''}`,
  )
  for (const line of [...virtualAddressLines(config), ...heapLines(config), ...tcpLines(config)])
    print(line)
  for (const line of commandLines(config)) print(line)
  if (config.routes.length > 0) print(`\n${routesTable(config.routes)}`)
}

function printUnchecked(file: string, warnings: string[], { json }: CheckOptions): void {
  if (json) printJson({ file, warnings })
  else {
    for (const warning of warnings) remark(`warning: ${warning}`)
    print(`${formatFile(file)} is valid as far as this computer can tell; a push checks the rest`)
  }
}

/** Throws `ARIES_E_CONFIG` if a member could not start or a route not serve. Resolves with warnings. */
async function checkFiles(
  config: Config,
  { isStored, isElsewhere }: { readonly isStored: boolean; readonly isElsewhere: boolean },
): Promise<string[]> {
  const problems = new Problems(config.file)
  // Fronts without nodes open it only for certificates.
  const isUsed = mayHaveNodes(config) || usesAcme(config)
  const tls = isUsed ? await storeTlsProblem(config.store, await currentEnvironment()) : undefined
  const file = isUsed && !isElsewhere ? storeFileProblem(config) : undefined
  const store = file ?? (isStored ? undefined : tls)
  if (store !== undefined) problems.addAt(config.file, undefined, store, ['store'])
  const modules = await loadModules(config, problems)
  for (const { problem } of modules) {
    if (problem !== undefined) problems.addAt(config.file, undefined, problem)
  }
  if (problems.count > 0) throw problems.toError()
  return [...(tls ? [`store: ${tls}`] : []), ...modules.flatMap(({ warning }) => warning ?? [])]
}

/** Gives the commands of `src/releases/` the terminal, the cluster key and the deploy. */
import { dirname } from 'node:path'
import { harmless } from '../../admin/text.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { serviceUserOf, useServiceConfig } from '../../config/service.ts'
import { AdminClient } from '../admin/client.ts'
import { localKeys, localOrMemberKeys } from '../admin/cluster-keys.ts'
import { withDeadline } from '../admin/deadline.ts'
import { watchResponses } from '../admin/running-work.ts'
import { releasesCode } from '../members/releases.ts'
import { confirm } from '../terminal/confirm.ts'
import { type ConfigOptions, configFileOf, type FinishOptions } from '../terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson, remark } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/signals.ts'
import { buildCommandOf, runBuildCommand } from './build-project.ts'
import { deployOn, nextGeneration, reportText, rollOut } from './deploy.ts'
import { trialOfPush } from './trial.ts'

interface Options extends FinishOptions, ConfigOptions {
  readonly yes?: boolean
  readonly trial?: number
  readonly dryRun?: boolean
  readonly force?: boolean
  readonly listKept?: boolean
}

type Commands = Awaited<ReturnType<typeof commands>>
type Output = Awaited<ReturnType<Commands['history']>>
type Access = Parameters<Commands['rollback']>[1]
type Tools = Parameters<Commands['rollback']>[2]

/** Nodes are busy while they deploy, and a connection that comes late would undo the push. */
const CONNECT_TIMEOUT_MS = 15_000
/** Long enough to print an error. */
const EXIT_MS = 500

const commands = async () => (await releasesCode()).commands()

export async function push(options: Options): Promise<number> {
  const configFile = configFileOf(options)
  // Outside a project, commands take the configuration of the service, which must not be pushed by mistake.
  if (serviceUserOf(configFile) !== undefined && process.cwd() !== dirname(configFile))
    throw new AriesError('ARIES_E_USAGE', 'run `aries push` in the folder of the project')
  const build = await buildCommandOf(configFile)
  const why = build && (await runBuildCommand(build))
  if (why !== undefined) throw new AriesError('ARIES_E_CONFIG', why)
  const code = await commands()
  if (options.dryRun) return show(await code.dryRun(configFile, await accessOf(options)), options)
  return change(options, (access, tools) =>
    code.push({ configFile, trialMs: options.trial, ...changeOptionsOf(options) }, access, tools),
  )
}

export async function rollback(name: string | undefined, options: Options): Promise<number> {
  const code = await commands()
  return change(options, (access, tools) =>
    code.rollback({ name, ...changeOptionsOf(options) }, access, tools),
  )
}

export async function releases(options: Options): Promise<number> {
  return show(await (await commands()).history(await accessOf(options)), options)
}

function changeOptionsOf({ force, listKept }: Options) {
  return { isForced: force === true, listsKept: listKept === true }
}

async function accessOf({ admin, config }: Options): Promise<Access> {
  const { keys } = await localOrMemberKeys(admin, localKeys(config))()
  // On a machine with the Debian package, the key of the service also serves in the folder of a project.
  const service = keys.length === 0 && useServiceConfig(process.env['ARIES_SERVICE_CONFIG'])
  return { admin, keys: service ? (await localKeys(service)()).keys : keys }
}

async function change(
  options: Options,
  run: (access: Access, tools: Tools) => Promise<Output>,
): Promise<number> {
  ignoreClosedOutput()
  const access = await accessOf(options)
  const say = (text: string): void => {
    if (!options.json) remark(harmless(text))
  }
  const cancelling = new AbortController()
  const { signal } = cancelling
  const removeHandlers = onStopSignals({
    onFirst: () => {
      say(
        'cancelled: the members return to their previous release, unless the push has migrated all workers',
      )
      cancelling.abort()
    },
    onSecond: () => process.exit(EXIT.failed),
  })
  const clients = new Map<string, AdminClient>()
  const clientAt = (admin: string): AdminClient => {
    const terms = { keys: access.keys, encryption: 'required' } as const
    if (!clients.has(admin))
      clients.set(admin, new AdminClient(admin, async () => terms, undefined, CONNECT_TIMEOUT_MS))
    return clients.get(admin)!
  }
  let watching: ReturnType<typeof watchResponses> | undefined
  const watch = (client: AdminClient): Promise<unknown> => (watching ??= watchResponses(client))
  /** A node may be waiting for responses, which takes minutes. Ctrl-C ends that wait. */
  const endingWaits = <T>(client: AdminClient, work: () => Promise<T>): Promise<T> => {
    const endWait = (): void => void client.call('canceltrial').catch(() => undefined)
    signal.addEventListener('abort', endWait)
    return work().finally(() => signal.removeEventListener('abort', endWait))
  }
  const deploy: Tools['deploy'] = async (admin, nodes, durationMs) => {
    const client = clientAt(admin)
    await watch(client)
    if (durationMs > 0)
      return trialOfPush(client, { nodes, durationMs, generation: nextGeneration }, signal, say)
    return endingWaits(client, async () => {
      for await (const report of rollOut(client, nodes, { cancelSignal: signal })) {
        if (report.failure !== null) return `${report.node}: ${report.failure}`
        say(reportText(report, []))
      }
      return undefined
    })
  }
  const nodeAdmin: Tools['nodeAdmin'] = {
    nextGeneration: async ({ address }) => {
      const client = clientAt(address)
      const [generation] = await Promise.all([nextGeneration(client), watch(client)])
      return generation
    },
    deploy: ({ id, address }, order) => {
      const client = clientAt(address)
      if (order.isUrgent) return client.call('deploy', { id, ...order })
      return endingWaits(client, () => deployOn(client, { id, ...order }))
    },
    deployTasks: ({ id, address }) => clientAt(address).call('deploytasks', { id }),
    force: async ({ id, address }) => {
      const client = clientAt(address)
      await watch(client)
      return client.call('forcedeploy', { id })
    },
    onDeployed: (report) => say(reportText(report, [])),
  }
  try {
    const ask = (question: string): Promise<boolean> => confirm(harmless(question), options.yes)
    const tools = { remark: say, confirm: ask, deploy, nodeAdmin, signal }
    const keys = async () => ({ keys: access.keys, encryption: 'required' }) as const
    const output = await withDeadline(options, { isAddressed: () => true, keys }, () =>
      run(access, tools),
    ).finally(() => watching?.then((remarkOnResponses) => remarkOnResponses()))
    return show(output, options)
  } catch (error) {
    // After a takeover, an open question or the watch of a trial would keep the process alive.
    if (toAriesError(error).code === 'ARIES_E_PUSH_RUNS')
      setTimeout(() => process.exit(), EXIT_MS).unref()
    throw error
  } finally {
    removeHandlers()
    for (const client of clients.values()) void client.close()
  }
}

function show({ data, text, hasFailed }: Output, { json }: Options): number {
  if (json) printJson(data)
  else print(harmless(text))
  return hasFailed ? EXIT.failed : EXIT.ok
}

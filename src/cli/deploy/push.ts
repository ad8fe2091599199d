/** Gives the commands of `src/releases/` the terminal, the cluster key and the deploy. */
import { dirname } from 'node:path'
import { harmless } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { serviceUserOf, useServiceConfig } from '../../config/service.ts'
import type { DeployReport } from '../../wire/rpc.ts'
import { AdminClient } from '../admin/client.ts'
import { localKeys, localOrMemberKeys } from '../admin/cluster-keys.ts'
import { releasesCode } from '../members/releases.ts'
import { confirm } from '../terminal/confirm.ts'
import { type ConfigOptions, configFileOf, type ReadOptions } from '../terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson, remark } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/signals.ts'
import { buildCommandOf, runBuildCommand } from './build-project.ts'
import { nextGeneration, reportText, rollOut } from './deploy.ts'
import { trialOfPush } from './trial.ts'

interface Options extends ReadOptions, ConfigOptions {
  readonly yes?: boolean
  readonly trial?: number
  readonly dryRun?: boolean
}

type Commands = Awaited<ReturnType<typeof commands>>
type Output = Awaited<ReturnType<Commands['history']>>
type Access = Parameters<Commands['rollback']>[1]
type Tools = Parameters<Commands['rollback']>[2]

/** Nodes are busy while they deploy, and a connection that comes late would undo the push. */
const CONNECT_TIMEOUT_MS = 15_000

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
    code.push({ configFile, trialMs: options.trial }, access, tools),
  )
}

export async function rollback(name: string | undefined, options: Options): Promise<number> {
  const code = await commands()
  return change(options, (access, tools) => code.rollback(name, access, tools))
}

export async function releases(options: Options): Promise<number> {
  return show(await (await commands()).history(await accessOf(options)), options)
}

async function accessOf({ admin, config }: Options): Promise<Access> {
  const { keys } = await localOrMemberKeys(admin, localKeys(config))()
  // On a machine with the Debian package, the key of the service also serves in the folder of a project.
  const service = keys.length === 0 && useServiceConfig(process.env['ARIES_SERVICE_CONFIG'])
  return { admin, keys: service ? (await localKeys(service)()).keys : keys }
}

/**
 * A rollback is urgent, and its code has served before, so no node waits for its turn. The tasks go back first, in two
 * halves, because the warm pools take the requests that the cold pools cannot.
 */
export async function* rollBack(
  client: AdminClient,
  nodes: readonly string[],
  signal: AbortSignal,
): AsyncGenerator<DeployReport> {
  signal.throwIfAborted()
  const generation = await nextGeneration(client)
  const reports = await allOf(
    nodes.map((id) => client.call('deploy', { id, generation, holdsWorkers: true })),
  )
  const holding = reports.filter(({ holdsWorkers }) => holdsWorkers)
  // The command stops at a failure or Ctrl-C, and the nodes that hold their workers then give the deploy up.
  yield* reports.filter(({ holdsWorkers }) => !holdsWorkers)
  const half = Math.floor(holding.length / 2)
  for (const group of [holding.slice(0, half), holding.slice(half)]) {
    signal.throwIfAborted()
    await allOf(group.map(({ node }) => client.call('deploytasks', { id: node })))
  }
  signal.throwIfAborted()
  yield* await allOf(
    holding.map((held) => client.call('deploy', { id: held.node, generation: held.generation })),
  )
}

/** Like `Promise.all`, but no call still runs when it rejects. */
async function allOf<T>(calls: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(calls)
  return Promise.all(calls)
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
      say('cancelled: the members return to their previous release')
      cancelling.abort()
    },
    onSecond: () => process.exit(EXIT.failed),
  })
  const deploy: Tools['deploy'] = async (admin, nodes, durationMs, goesBack) => {
    const terms = { keys: access.keys, encryption: 'required' } as const
    const client = new AdminClient(admin, async () => terms, undefined, CONNECT_TIMEOUT_MS)
    try {
      if (durationMs > 0)
        return await trialOfPush(
          client,
          { nodes, durationMs, generation: nextGeneration },
          signal,
          say,
        )
      const withoutTrial = goesBack ? rollBack : rollOut
      for await (const report of withoutTrial(client, nodes, signal)) {
        if (report.failure !== null) return `${report.node}: ${report.failure}`
        say(reportText(report, []))
      }
      return undefined
    } finally {
      await client.close()
    }
  }
  try {
    const ask = (question: string): Promise<boolean> => confirm(harmless(question), options.yes)
    return show(await run(access, { remark: say, confirm: ask, deploy, signal }), options)
  } finally {
    removeHandlers()
  }
}

function show({ data, text, hasFailed }: Output, { json }: Options): number {
  if (json) printJson(data)
  else print(harmless(text))
  return hasFailed ? EXIT.failed : EXIT.ok
}

/** Gives the commands of `src/releases/` the terminal and the cluster key. */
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
import { buildForPush, buildsForPush } from './build-project.ts'

export interface Options extends FinishOptions, ConfigOptions {
  readonly yes?: boolean
  readonly trial?: number
  readonly dryRun?: boolean
  readonly force?: boolean
  readonly listKept?: boolean
  readonly skipBefore?: boolean
  readonly rerunBefore?: boolean
  /** See `prepareEarly`. */
  readonly prepared?: Awaited<ReturnType<Commands['prepare']>> | undefined
}

type Commands = Awaited<ReturnType<typeof commands>>
type Output = Awaited<ReturnType<Commands['history']>>
type Access = Parameters<Commands['rollback']>[1]
type Tools = Parameters<Commands['rollback']>[2]

/** Long enough to print an error. */
const EXIT_MS = 500

const commands = async () => (await releasesCode()).commands()

/**
 * Lists the files of the project before its cluster has answered. Undefined: `push` does that later, because it has to
 * build first, to get the keys from a member, or to report an error.
 */
export async function prepareEarly(options: Options): Promise<Options['prepared']> {
  try {
    const configFile = configFileOf(options)
    const { certificate } = await localKeys(options.config)()
    if (options.dryRun || certificate || (await buildsForPush(configFile))) return undefined
    return await (await commands()).prepare(configFile, (await accessOf(options)).keys)
  } catch {
    return undefined
  }
}

export async function push(options: Options): Promise<number> {
  const configFile = configFileOf(options)
  // Outside a project, commands take the configuration of the service, which must not be pushed by mistake.
  if (serviceUserOf(configFile) !== undefined && process.cwd() !== dirname(configFile))
    throw new AriesError('ARIES_E_USAGE', 'run `aries push` in the folder of the project')
  if (!options.prepared) await buildForPush(configFile)
  const code = await commands()
  const { trial: trialMs, skipBefore, rerunBefore } = options
  const beforeMode = skipBefore ? 'skip' : rerunBefore ? 'rerun' : 'run'
  const order = { configFile, trialMs, beforeMode, ...changeOptionsOf(options) } as const
  if (options.dryRun) return show(await code.dryRun(order, await accessOf(options)), options)
  return change(options, async (access, tools) => {
    const prepared = options.prepared ?? (await code.prepare(configFile, access.keys))
    return code.push(prepared, order, access, tools)
  })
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

export async function accessOf({ admin, config }: Options): Promise<Access> {
  const { keys } = await localOrMemberKeys(admin, localKeys(config))()
  // On a machine with the Debian package, the key of the service also serves in the folder of a project.
  const service = keys.length === 0 && useServiceConfig(process.env['ARIES_SERVICE_CONFIG'])
  return { admin, keys: service ? (await localKeys(service)()).keys : keys }
}

export async function change(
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
  const keys = async () => ({ keys: access.keys })
  const client = new AdminClient(options.admin, keys)
  // Not awaited, because a node that hangs must not delay a rollback.
  const watching = watchResponses(client)
  try {
    const ask = (question: string): Promise<boolean> => {
      if (options.yes) say(`${question} Yes (--yes)`)
      return confirm(harmless(question), options.yes)
    }
    const output = await withDeadline(options, { isAddressed: () => true, keys }, () =>
      run(access, {
        remark: say,
        show: (line) => remark(harmless(line)),
        confirm: ask,
        signal,
      }),
    ).finally(async () => (await watching)())
    return show(output, options)
  } catch (error) {
    // After a takeover, an open question or the watch of a trial would keep the process alive.
    if (toAriesError(error).code === 'ARIES_E_PUSH_RUNS')
      setTimeout(() => process.exit(), EXIT_MS).unref()
    throw error
  } finally {
    removeHandlers()
    void client.close()
  }
}

export function show({ data, text, hasFailed }: Output, { json }: Options): number {
  if (json) printJson(data)
  else print(harmless(text))
  return hasFailed ? EXIT.failed : EXIT.ok
}

/** Runs a front or node in the foreground: configuration, signals, parent process, exit code. */

import { exitDespiteThreads } from '../../base/child-process.ts'
import { toAriesError } from '../../base/errors.ts'
import { STILL_MS } from '../../base/files.ts'
import { collectAtRest } from '../../base/garbage.ts'
import { createLogger, type Logger } from '../../base/log.ts'
import { safeWrite } from '../../base/log-output.ts'
import { environmentProblem } from '../../config/environment.ts'
import { hideData } from '../../config/project.ts'
import { restartNote } from '../../config/restart.ts'
import { DEV, RESTART, type Running, type RunOptions } from '../../config/running.ts'
import type { Config } from '../../config/schema.ts'
import { ConfigWatch } from '../../config/watch.ts'
import { cannotSucceed, isSuccessor } from '../../front/handover/successor.ts'
import { IS_SUPERVISED } from '../../front/handover/supervised.ts'
import { type ConfigOptions, configFileOf, mapFileOf } from '../terminal/options.ts'
import { EXIT } from '../terminal/output.ts'
import { onStopSignals, type StopHandlers } from '../terminal/signals.ts'
import { takeConfig } from './given-config.ts'
import { type AddressOptions, ownAddressOf } from './own-address.ts'
import { acceptsReleases, releasesCode } from './releases.ts'
import { restartProcess } from './self-restart.ts'
import { notifyServiceManager, withoutStartLimit } from './service-manager.ts'

/** Stop reason when the whole cluster stops, so that workers have no node to move to. */
export const CLUSTER_STOPS = 'cluster-stops'

/** Message from `aries dev` to a member. */
export type MemberMessage =
  /** A closed channel means the same. */
  | { readonly type: 'stop' }
  /** The configuration files have changed. */
  | { readonly type: 'files' }
  /** The process of another member has ended. */
  | { readonly type: 'ended'; readonly id: string }

/** After this time, a member whose parent is gone exits without finishing its shutdown. */
const ORPHAN_STOP_MS = 4_000
/** Interval at which a member of `aries dev` checks its configuration files. */
const DEV_POLL_MS = 1_000
/** Time after which a stopped process exits even if open handles keep it alive. */
export const LINGER_MS = 1_000

export interface MemberOptions extends ConfigOptions, AddressOptions {
  readonly id: string
  /** Returns the configuration of a member without configuration files. There is nothing to watch. */
  readonly load?: () => Promise<Config>
  /** That of a process that has died. The files, which may be invalid by now, are then read as a change. */
  readonly lastConfig?: Config | undefined
}

/** Runs until the member is stopped or ends by itself. Resolves with the exit code. */
export async function runMember(
  role: 'front' | 'node',
  options: MemberOptions,
  run: (options: RunOptions) => Promise<Running>,
): Promise<number> {
  try {
    return await runLoaded(role, options, run)
  } catch (thrown) {
    cannotSucceed(thrown)
    throw thrown
  }
}

async function runLoaded(
  role: 'front' | 'node',
  options: MemberOptions,
  run: (options: RunOptions) => Promise<Running>,
): Promise<number> {
  const { id } = options
  const fingerprints = new Map<string, string>()
  const given = options.load === undefined ? takeConfig() : undefined
  const releases =
    options.load || process.env[DEV] === '1' ? undefined : await followReleases(role, options)
  const read = options.load ?? releases?.load ?? (() => load(options, fingerprints))
  const config = given?.config ?? options.lastConfig ?? (await read())
  if (config.release === undefined) hideData(config.file)
  // Node prints its warnings there, and a closed pipe would end the command.
  process.stderr.write = safeWrite('stderr')
  const log = createLogger({ role, id }, process.env['ARIES_LOG'] ?? config.log.level)
  const environmentFault = environmentProblem()
  if (environmentFault !== undefined) log.warn(environmentFault)
  // `aries dev` prints the warnings itself.
  if (role === 'node' && !given) for (const each of config.project?.warnings ?? []) log.warn(each)
  const stopping = Promise.withResolvers<string>()
  let watch: ConfigWatch | undefined
  const reload = (): void => {
    log.info('SIGHUP: the configuration is read again')
    watch?.check()
  }
  const removeHandlers = handleStops({ onFirst: stopping.resolve, onReload: reload })
  try {
    const isDev = process.env[DEV] === '1'
    const refresh = async (): Promise<void> => watch?.refresh()
    const checkRestart = async (): Promise<void> => {
      if (options.load) return
      // Each later version loads a pushed release.
      if (releases && (await read()).release) return
      const { isAcceptedByInstalled } = await import('./installed-check.ts')
      if (isDev || !(await isAcceptedByInstalled(role, options))) await read()
    }
    const files = { configFile: config.file, checkRestart, refresh, ...(releases && { releases }) }
    const running = await run({ config, ...files, id, log, isDev })
    if (options.load === undefined) {
      const pollMs = isDev ? DEV_POLL_MS : undefined
      watch = new ConfigWatch(
        config,
        handlersOf(running, { role, id, log, isDev, started: config }),
        {
          ...mapFileOf(options),
          load: releases?.load,
          pollMs,
          isDev,
          isPollingDisabled: given !== undefined,
          fingerprints: given?.fingerprints ?? fingerprints,
        },
      )
    }
    releases?.start(refresh)
    if (isDev) {
      handleMessages(running, () => watch?.check())
      collectAtRest()
    } else if (!isSuccessor()) void notifyWhenReady(running, log)
    void stopping.promise.then((reason) => stop(running, reason, log))
    const ended = await running.stopped
    return ended === RESTART ? restartProcess() : ended
  } finally {
    watch?.close()
    releases?.stop()
    removeHandlers()
    const linger = setTimeout(() => {
      log.warn(
        'the member has stopped, but open handles (such as timers or sockets) keep its process alive; exiting anyway',
      )
      exitDespiteThreads()
    }, LINGER_MS)
    linger.unref()
  }
}

/** Undefined: the machine has not opted in to `aries push`. */
async function followReleases(role: 'front' | 'node', options: MemberOptions) {
  const { id, lastConfig, ports } = options
  const lastFolder = lastConfig?.releases?.folder
  if (lastConfig ? !lastFolder : !(await acceptsReleases(configFileOf(options)))) return undefined
  const starting = (await (await releasesCode()).machine()).startFollower({
    id,
    role,
    source: { file: configFileOf(options), ...mapFileOf(options) },
    own: ownAddressOf(options),
    joins: ports !== undefined,
    lastFolder,
    // `systemctl start` must return, so that the first push can follow.
    onWaiting: notifyServiceManager,
  })
  // The member may have to fetch a large release over a slow line.
  return withoutStartLimit(starting)
}

async function notifyWhenReady({ serving }: Running, log: Logger): Promise<void> {
  try {
    await serving
  } catch {
    // The member ends and reports why.
    return
  }
  notifyServiceManager(log)
}

async function load(options: ConfigOptions, fingerprints: Map<string, string>): Promise<Config> {
  const { loadConfig } = await import('../../config/load.ts')
  return loadConfig(configFileOf(options), { ...mapFileOf(options), fingerprints })
}

function handleMessages(running: Running, check: () => void): void {
  process.on('message', (message: MemberMessage | null) => {
    if (message?.type === 'ended') running.reportEnded(message.id)
    else if (message?.type === 'files') check()
  })
  process.channel?.unref()
}

interface Watching {
  readonly role: 'front' | 'node'
  readonly id: string
  readonly log: Logger
  readonly isDev: boolean
  readonly started: Config
}

export function handlersOf(
  running: Pick<Running, 'setConfig' | 'setRefusal'>,
  { role, id, log, isDev, started }: Watching,
) {
  return {
    onChange(config: Config): void {
      log.info({ mapEpoch: config.map.epoch }, 'the configuration has changed')
      const note = restartNote(role, id, started, config)
      if (note !== undefined) log.warn(note)
      running.setRefusal?.(undefined)
      running.setConfig(config).catch((error: unknown) => {
        log.error(
          { err: error },
          'the changed configuration did not take effect; correct the cause in `err`, and save the file again',
        )
        const { message } = toAriesError(error)
        running.setRefusal?.(`the changed configuration did not take effect: ${message}`)
      })
    },
    onWaiting(file: string): void {
      log.info(
        `${file} was overwritten in place and may be incomplete, so it is applied when it has not changed for ${STILL_MS / 1_000} s; to apply a file at once, rename it into place or send SIGHUP`,
      )
    },
    onRefused(error: Error): void {
      // `aries dev` reports it itself, and repeats the warnings of its members.
      const level = isDev ? 'info' : 'warn'
      log[level](`the changed configuration is refused, the old one stays: ${error.message}`)
      running.setRefusal?.(`the changed configuration is refused: ${error.message}`)
    },
  }
}

async function stop(running: Running, reason: string, log: Logger): Promise<void> {
  try {
    await running.stop(reason)
  } catch (thrown) {
    log.error(
      { err: toAriesError(thrown) },
      'the member could not shut down cleanly, and exits anyway',
    )
    process.exit(EXIT.failed)
  }
}

/** The successor of a front ignores its parent, which ends first, unless that is the keeper. */
function handleStops(handlers: Pick<StopHandlers, 'onFirst' | 'onReload'>): () => void {
  const removeSignalHandlers = onStopSignals({
    ...handlers,
    onSecond: () => exitDespiteThreads(EXIT.failed),
  })
  const onMessage = (message: unknown): void => {
    if ((message as MemberMessage | null)?.type === 'stop') handlers.onFirst(CLUSTER_STOPS)
  }
  const onDisconnect = (): void => {
    handlers.onFirst(CLUSTER_STOPS)
    setTimeout(() => exitDespiteThreads(EXIT.failed), ORPHAN_STOP_MS).unref()
  }
  if (isSuccessor() && !IS_SUPERVISED) return removeSignalHandlers
  process.on('message', onMessage)
  process.on('disconnect', onDisconnect)
  // The keeper may have ended while the configuration was loaded.
  if (IS_SUPERVISED && !process.connected) onDisconnect()
  process.channel?.unref()
  return () => {
    removeSignalHandlers()
    process.off('message', onMessage)
    process.off('disconnect', onDisconnect)
  }
}

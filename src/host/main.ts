/** Entry point of a host process. Its first message is the setup. It exits together with the node. */

import { Socket } from 'node:net'
import { inspect } from 'node:util'
import { dieWithParent, entryUrl, PARENT } from '../base/child-process.ts'
import { collectAtRest } from '../base/garbage.ts'
import { reportLimitsTo } from '../base/limits.ts'
import type { Logger } from '../base/log.ts'
import { beKilledFirst } from '../base/oom-killer.ts'
import type { Message } from '../base/port.ts'
import { addToEnvironment, type Values } from '../base/project-variables.ts'
import { realWorld } from '../base/world.ts'
import { moduleName } from '../config/module-name.ts'
import { DEV } from '../config/running.ts'
import { openStore } from '../store/drivers/open.ts'
import { resolveAriesForAuthors } from '../worker/author-import.ts'
import { useLeanResponse } from '../worker/lean-response.ts'
import { useLeanRequest } from '../worker/request.ts'
import { ApplicationProcess } from './application-process.ts'
import { isOwnFailure } from './authors/author-errors.ts'
import { installCodeHooks } from './authors/code-image.ts'
import { copyPrinted } from './authors/printed.ts'
import { type HostSetup, RECORD_FILE, RUNNING_WORKER } from './control/child-ipc.ts'
import { childLog } from './control/child-log.ts'
import { controlLoopPort, type ServedToHost } from './control/control-loop.ts'
import { LiveHeap } from './control/live-heap.ts'
import { collector, heapBytes, MemoryReclaimer } from './control/memory.ts'
import { Host } from './host.ts'
import { rehearse } from './rehearsal.ts'
import { importedFile } from './worker/class-loader.ts'
import { record } from './worker/turns/flight-recorder.ts'
import { currentTurn, runningWorker } from './worker/turns/turn.ts'
import { watchUnawaitedWork } from './worker/turns/unawaited.ts'

resolveAriesForAuthors()
installCodeHooks()
useLeanResponse()
useLeanRequest()

/** The original, because `process.exit` is replaced below. */
const exit = process.exit.bind(process)
const ignore = (): void => undefined
const controlLoop = controlLoopPort<ServedToHost>(PARENT, realWorld.clock)
reportLimitsTo((counted) => controlLoop.tell('limit', counted))
let host: Host | undefined
let applicationProcess: ApplicationProcess | undefined
/** Messages that arrived while the store was being opened. */
const queuedMessages: Message[] = []
let log: Logger | undefined
let rehearsal: (() => Promise<void>) | undefined

async function start(setup: HostSetup, variables?: Values): Promise<void> {
  log = childLog('host', setup)
  try {
    const beside = entryUrl('host/blocked-thread.ts')
    const refusal = async (): Promise<string> => 'the worker is already open on this node'
    const store = await openStore(
      { log, beside, connectionsMax: setup.storeConnections },
      setup.store,
      refusal,
    )
    addToEnvironment(variables)
    store.onTrouble?.((trouble) => controlLoop.tell('store-trouble', { trouble }))
    const memoryReclaimer = new MemoryReclaimer(collector())
    host = new Host(
      {
        store,
        clock: realWorld.clock,
        log,
        controlLoop,
        memoryReclaimer,
        heapBytes,
        liveHeap: new LiveHeap(realWorld.clock),
      },
      setup,
    )
    const release = async (): Promise<void> => {
      await store.close()
      process.channel?.unref()
    }
    applicationProcess = new ApplicationProcess({
      host,
      clock: realWorld.clock,
      log,
      release,
      exit,
    })
    process.on('SIGTERM', applicationProcess.onSignal).off('SIGTERM', ignore)
    for (const message of queuedMessages.splice(0)) controlLoop.receive(message)
    await host.start()
    if (process.env[DEV] === '1') collectAtRest()
    const deps = { store, clock: realWorld.clock, log }
    rehearsal = () =>
      rehearse(deps, setup).catch((error: unknown) => {
        log?.debug({ err: error }, 'the rehearsal failed')
      })
  } catch (error) {
    log.fatal(
      { err: error },
      'host cannot start: the process that runs the workers of this node has failed to initialize',
    )
    exit(1)
  }
}

watchUnawaitedWork(realWorld.clock, () => host?.worker?.unawaited)
Object.defineProperty(globalThis, Symbol.for(RUNNING_WORKER), {
  value: runningWorker,
})

/** The worker, task or module whose code is running. Undefined: Aries' own code. */
function author(): string | undefined {
  return runningWorker() ?? host?.task?.task ?? importedFile.getStore()
}

/** Whether only the host listens for the event. */
function isUnhandled(event: 'unhandledRejection' | 'uncaughtException'): boolean {
  return process.listenerCount(event) === 1
}

copyPrinted(
  () => {
    const turn = currentTurn.getStore()
    if (turn) return { worker: turn.worker, requestId: turn.mail.requestId }
    const run = host?.task
    if (run) return { task: run.task, requestId: run.requestId }
    const file = importedFile.getStore()
    return file === undefined ? {} : { worker: moduleName(file) }
  },
  (lines) => controlLoop.tell('printed', { lines }),
)

/** What is served before there is a `Host`, too. */
const processMethods = {
  setup: ({ setup, variables }: { setup: HostSetup; variables?: Values }) =>
    start(setup, variables),
  connection: (_: object, handle: unknown) => {
    const options: object = { handle, allowHalfOpen: true, readable: true, writable: true }
    if (handle !== undefined) host?.accept(new Socket(options))
  },
  /** Records for `forMs` which author code is running; see `worker/turns/flight-recorder.ts`. */
  record: ({ forMs }: { forMs: number }) => record(realWorld.clock, RECORD_FILE, forMs),
  /** For the process of a worker in quarantine. */
  'kill-first': beKilledFirst,
  /** For a spare host: practises the steps of a failover. */
  rehearse: () => rehearsal?.(),
  /** See `Host.stop`. */
  shutdown: async ({ keepsSessions }: { keepsSessions: boolean }) => {
    const application = host?.applications.own
    await (application ? applicationProcess!.stop(application) : host?.stop(keepsSessions))
    exit(0)
  },
}

export type HostMethods = typeof processMethods & Host['methods']

controlLoop.serve(processMethods)
process.on('message', (message: Message, handle: unknown) => {
  if (host || message.type in processMethods) controlLoop.receive(message, handle)
  else queuedMessages.push(message)
})
// An author's mistake must not end the process with all of its workers: an unhandled rejection, a
// timer that throws, a socket without an error listener. After an error in Aries' own code the
// state of the process is unknown, so it exits.
process.on('unhandledRejection', (error) => {
  if (isUnhandled('unhandledRejection') && isUnhandled('uncaughtException'))
    host?.applications.onUnhandled(error)
  log?.error(
    { err: error, of: author() },
    'unhandled promise rejection in the host process; the field `of` names the worker or module, if known',
  )
})
process.on('uncaughtException', (error) => {
  if (isUnhandled('uncaughtException')) host?.applications.onUnhandled(error)
  const turn = currentTurn.getStore()
  const of = author()
  if (turn && host) host.onUncaughtException(turn, error)
  else if (log && (of !== undefined || !isOwnFailure(error)))
    log.error(
      { err: error, of },
      'uncaught exception in the code of a module; the field `of` names the worker or module, if known',
    )
  else {
    process.stderr.write(`${inspect(error)}\n`)
    exit(1)
  }
})
for (const name of ['exit', 'abort'] as const) {
  const end: (code?: number | string | null) => never = process[name]
  process[name] = (code?: number | string | null) => {
    // No code of authors runs before there is a host.
    if (!host) return end(code)
    if (host.applications.own) return name === 'exit' ? applicationProcess!.exit(code) : end()
    throw new Error(
      `${author() ?? 'a module'} called process.${name}, which would end every worker of the process`,
    )
  }
}
dieWithParent()
// A terminal sends these signals to the whole process group. The node decides when its host exits.
process.on('SIGINT', ignore)
process.on('SIGTERM', ignore)

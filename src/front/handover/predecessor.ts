import type { ChildProcess } from 'node:child_process'
import { type EventEmitter, once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { AriesError, fromBody } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { measureMemory } from '../../base/memory-budget.ts'
import { installedCommand } from '../../base/own-command.ts'
import type { SuccessorCommand } from '../../config/running.ts'
import { FrontProcess } from './channel.ts'
import type { Inheritance, InheritedAddresses } from './handover.ts'
import {
  type FromPredecessor,
  type FromSuccessor,
  KEEPER_FD,
  SUCCESSOR_ENV,
  successorStreams,
} from './handover.ts'
import { SuccessorPipe } from './keeper-pipe.ts'
import { IS_SUPERVISED, SupervisedSuccessor } from './supervised.ts'

/** Timeout of each step: the new process reads its configuration, then starts its threads and serves. */
const START_TIMEOUT_MS = 60_000
/** Timeout for opening the gossip and admin ports in the new process. */
const PORTS_TIMEOUT_MS = 10_000

/** What a new process takes until it has warmed up, in MiB. */
const START_MB = { process: 100, shard: 40 }

interface NewProcess extends EventEmitter, Pick<ChildProcess, 'pid' | 'exitCode' | 'signalCode'> {
  send(message: FromPredecessor): void
  kill(signal: 'SIGKILL'): void
}

interface PredecessorDeps {
  readonly log: Logger
  readonly shardCount: () => number
  /** See `Front.bequeath`. */
  readonly bequeath: () => Promise<{ inheritance: Inheritance; unlock: () => void }>
  /** The ports that only one process can have: gossip, admin, and that of the virtual addresses. */
  readonly ports: {
    close(): Promise<InheritedAddresses | undefined>
    open(addresses: InheritedAddresses | undefined): Promise<void>
  }
  /** The new process exited without being replaced. */
  readonly onLost: (code: number) => void
  /** The new process was replaced itself. */
  readonly onReplaced: () => void
}

export interface ReplacedProcess {
  readonly pid: number
  /** Undefined in a process that has a keeper itself. */
  readonly keeper: SuccessorPipe | undefined
}

interface PredecessorInit {
  /** This process is a successor itself. */
  readonly hasKeeper: boolean
  readonly command: SuccessorCommand | undefined
}

/** The side of the process that is replaced. It starts the new process and serves until that one does. */
export class Predecessor {
  readonly #deps: PredecessorDeps
  readonly #init: PredecessorInit
  #running = false

  constructor(deps: PredecessorDeps, init: PredecessorInit) {
    this.#deps = deps
    this.#init = init
  }

  /**
   * Starts this program again with the same arguments, or `command`, and hands over. Resolves when the new process
   * serves and has all ports. Awaits `onServing` before the admin port is closed. Rejects with
   * `ARIES_E_NOT_REPLACED` and the reason; then this process serves as before.
   */
  async replace(onServing: (pid: number) => Promise<void>): Promise<ReplacedProcess> {
    if (this.#running)
      throw notReplaced(
        'another new process is already being started; wait until that restart has ended',
      )
    this.#checkMemory()
    this.#running = true
    const { bequeath, ports, log } = this.#deps
    const { inheritance, unlock } = await bequeath()
    const spawned = IS_SUPERVISED ? undefined : this.#spawn(inheritance)
    const child: NewProcess = spawned?.process ?? new SupervisedSuccessor()
    const sockets = spawned?.sockets ?? []
    const sendToChild = (message: FromPredecessor): void => child.send(message)
    let isClosed = false
    let addresses: InheritedAddresses | undefined
    try {
      await reported(child, 'began', START_TIMEOUT_MS)
      sendToChild({ type: 'inheritance', inheritance: { ...inheritance, sockets } })
      await reported(child, 'serving', START_TIMEOUT_MS)
      await onServing(child.pid!)
      isClosed = true
      addresses = await ports.close()
      sendToChild({ type: 'ports', addresses })
      await reported(child, 'complete', PORTS_TIMEOUT_MS)
    } catch (thrown) {
      child.kill('SIGKILL')
      try {
        // It may have some of the ports.
        if (isClosed && !hasExited(child)) await once(child, 'exit')
        if (isClosed) await ports.open(addresses)
      } finally {
        unlock()
        this.#running = false
      }
      log.error(
        { err: thrown },
        'the new process did not take over; the old process continues to serve as the front',
      )
      throw notReplaced((thrown as Error).message)
    }
    const pid = child.pid!
    if (spawned === undefined) return { pid, keeper: undefined }
    this.#watch(spawned.process.child)
    const keeper = this.#init.hasKeeper
      ? undefined
      : new SuccessorPipe(spawned.process.child.stdio[KEEPER_FD] as never, pid)
    return { pid, keeper }
  }

  /** Both processes run for a while. If they do not fit, the kernel may kill the one that serves. */
  #checkMemory(): void {
    const neededMb = START_MB.process + START_MB.shard * this.#deps.shardCount()
    const freeMb = Math.floor(measureMemory().freeBytes / 2 ** 20)
    if (freeMb >= neededMb) return
    const error = notReplaced(
      `a new process needs ${neededMb} MiB of memory, and ${freeMb} are free; raise the memory limit of the front`,
    )
    this.#deps.log.error(error.message)
    throw error
  }

  #spawn(
    inheritance: Inheritance,
  ): Pick<Inheritance, 'sockets'> & { process: FrontProcess<FromPredecessor> } {
    const { hasKeeper, command } = this.#init
    const { stdio, sockets } = successorStreams(inheritance.sockets, hasKeeper ? KEEPER_FD : 'pipe')
    const program = command ? { ...command, file: process.execPath } : installedCommand()
    const output = command && openSync(command.logFile, 'a')
    if (output !== undefined) stdio.splice(0, 3, 'ignore', output, output)
    const env = { ...(command?.env ?? process.env), [SUCCESSOR_ENV]: '1' }
    const started = new FrontProcess<FromPredecessor>(program, stdio, env)
    if (output !== undefined) closeSync(output)
    return { process: started, sockets }
  }

  /** The handover is complete: the new process may be replaced itself, or end. */
  #watch(child: ChildProcess): void {
    const { onLost, onReplaced } = this.#deps
    child.unref()
    child.channel?.unref()
    const exited = (): void => onLost(child.exitCode ?? 1)
    if (hasExited(child)) exited()
    else child.once('exit', exited)
    child.once('message', () => {
      child.off('exit', exited)
      onReplaced()
    })
  }
}

function notReplaced(why: string): AriesError {
  return new AriesError('ARIES_E_NOT_REPLACED', `the front was not replaced: ${why}`)
}

function hasExited({ exitCode, signalCode }: NewProcess): boolean {
  return (exitCode ?? signalCode) !== null
}

/** Waits until the new process reports `type`. Rejects if it reports something else, is late, or ends. */
async function reported(
  child: NewProcess,
  type: FromSuccessor['type'],
  timeoutMs: number,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<FromSuccessor>()
  const exited = (): void => {
    reject(new Error(`the new process ended (${child.exitCode ?? child.signalCode}); see its log`))
  }
  const late = (): void =>
    reject(new Error(`the new process did not report "${type}" in ${timeoutMs} ms; see its log`))
  const timer = setTimeout(late, timeoutMs)
  // The listener for errors stays, because a process that has ended cannot be signalled.
  child.once('message', resolve).once('exit', exited).on('error', reject)
  if (hasExited(child)) exited()
  try {
    const said = await promise
    if (said.type === 'failed')
      throw fromBody(said.error) ?? new Error('the new process of the front failed to start')
    if (said.type !== type)
      throw new Error(`the new process reported "${said.type}" where "${type}" was expected`)
  } finally {
    clearTimeout(timer)
    child.off('message', resolve).off('exit', exited)
  }
}

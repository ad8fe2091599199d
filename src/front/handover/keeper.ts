/**
 * The keeper of `aries front --supervise`: the parent of all processes of the front. It holds the listening sockets, so
 * clients wait in their queues while it replaces a process that has died or hangs. Keep its imports few.
 */
import { Backoff } from '../../base/backoff.ts'
import { standardOutput } from '../../base/log-output.ts'
import { installedCommand, startableCommand } from '../../base/own-command.ts'
import type { ListeningSocket } from '../listeners/inherited.ts'
import { FrontProcess } from './channel.ts'
import {
  type FromPredecessor,
  type Inheritance,
  KEEPER_FD,
  SUCCESSOR_ENV,
  successorStreams,
} from './handover.ts'
import { Silence } from './silence.ts'
import {
  BEAT_MS,
  type FromKeeper,
  type SocketHandle,
  SUPERVISOR_ENV,
  type ToKeeper,
} from './supervision.ts'

interface HeldSocket extends ListeningSocket {
  readonly handle: SocketHandle
}

interface Child {
  readonly process: FrontProcess<FromKeeper>
  /** With their descriptors in the child. */
  readonly inherited: readonly ListeningSocket[]
  readonly arriving: HeldSocket[]
  /** Undefined until its first beat. */
  servingSinceMs?: number
  readonly silence: Silence
  isStopping?: boolean
  successor?: Child
}

export class Keeper {
  readonly #args: readonly string[]
  readonly #children = new Set<Child>()
  readonly #backoff = new Backoff({ firstMs: 25, maxMs: 5_000, stableMs: 10_000 })
  readonly #ended = Promise.withResolvers<number>()
  /** The process that accepts the clients, or is about to. */
  #current: Child | undefined
  #sockets: readonly HeldSocket[] = []
  #state: Uint8Array | undefined
  #draining: Inheritance['draining'] = []
  #failedStarts = 0
  #restart: NodeJS.Timeout | undefined
  #isStopping = false
  #code = 0

  /** `args`: those of `aries` for a process that serves. */
  constructor(args: readonly string[]) {
    this.#args = args
  }

  /** Resolves with the exit code when all processes have ended. */
  run(): Promise<number> {
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => this.#stop())
    process.on('disconnect', () => this.#stop())
    process.channel?.unref()
    for (const signal of ['SIGHUP', 'SIGUSR2'] as const) {
      process.on(signal, () => {
        // A process that is still loading would die of it.
        if (this.#current?.servingSinceMs !== undefined) this.#current.process.kill(signal)
      })
    }
    setInterval(() => this.#killIfHung(), BEAT_MS).unref()
    this.#start()
    return this.#ended.promise
  }

  #start(): void {
    this.#current = this.#spawn(false)
    if (this.#current === undefined) this.#onLost(1, undefined)
  }

  /** Undefined if the system has no room for a process. */
  #spawn(isSuccessor: boolean): Child | undefined {
    const command = (isSuccessor ? installedCommand : startableCommand)(this.#args)
    const role = {
      [SUPERVISOR_ENV]: String(process.pid),
      ...(isSuccessor && { [SUCCESSOR_ENV]: '1' }),
    }
    const silence = new Silence()
    const held = this.#sockets.map(({ listener, port, fd }) => ({ listener, port, fd }))
    const { stdio, sockets } = successorStreams(held, 'pipe')
    const onError = ({ message }: Error): void =>
      logError('could not start a process for the front', { why: message })
    let spawned: Child['process']
    try {
      spawned = new FrontProcess(command, stdio, { ...process.env, ...role }).on('error', onError)
    } catch (thrown) {
      onError(thrown as Error)
      return undefined
    }
    if (spawned.pid === undefined) return undefined
    spawned.child.stdio[KEEPER_FD]!.on('error', () => {}).on('data', (shards: Buffer) => {
      for (const shard of shards) silence.onPulse(shard)
    })
    const child: Child = { process: spawned, inherited: sockets, arriving: [], silence }
    this.#children.add(child)
    spawned.on('message', (message: ToKeeper, handle?: SocketHandle) =>
      this.#onMessage(child, message, handle),
    )
    spawned.once('exit', (code, signal) => this.#onExit(child, code, signal))
    return child
  }

  #onMessage(child: Child, message: ToKeeper, handle: SocketHandle | undefined): void {
    if (child === this.#current) this.#onCurrentMessage(child, message, handle)
    else handle?.close()
    if (!this.#children.has(child)) return
    const { type } = message
    if (type === 'kill-successor') {
      // Its `complete` came too late.
      if (this.#current === child.successor) this.#current = child
      child.successor?.process.kill('SIGKILL')
    } else if (type === 'began' || type === 'serving' || type === 'complete' || type === 'failed') {
      if (this.#current?.successor !== child) return
      send(this.#current, { type: 'from-successor', pid: child.process.pid!, message })
      if (type === 'complete') this.#current = child
    }
  }

  #onCurrentMessage(child: Child, message: ToKeeper, handle: SocketHandle | undefined): void {
    const { type } = message
    if (type === 'beat') {
      child.servingSinceMs ??= performance.now()
      child.silence.onBeat()
      this.#draining = message.draining
    } else if (type === 'recover') {
      // The last configuration may need a file that is gone, so every other attempt reads the present one.
      const state = this.#failedStarts % 2 === 0 ? this.#state : undefined
      send(child, { type: 'recovery', state, sockets: child.inherited, draining: this.#draining })
    } else if (type === 'socket' && handle)
      child.arriving.push({ ...message.socket, fd: handle.fd, handle })
    else if (type === 'sockets') this.#hold(child.arriving.splice(0))
    else if (type === 'state') this.#state = message.state
    else if (type === 'stopping') {
      child.isStopping = true
      this.#hold([])
      if (!this.#isStopping) this.#stop(child)
    } else if (type === 'start-successor') {
      const successor = this.#isStopping ? undefined : this.#spawn(true)
      if (successor) child.successor = successor
      else send(child, { type: 'successor-ended', code: 1, signal: null })
    } else if (type === 'to-successor' && child.successor) relay(child.successor, message.message)
  }

  #hold(sockets: readonly HeldSocket[]): void {
    for (const { handle } of this.#sockets) handle.close()
    this.#sockets = sockets
  }

  #killIfHung(): void {
    const child = this.#current
    if (child === undefined || child.isStopping) return
    child.silence.onTick(BEAT_MS)
    const hasServed = child.servingSinceMs !== undefined
    // A first start may wait for its seeds as long as it likes.
    if (this.#state === undefined || !child.silence.isHang(hasServed)) return
    logError('the serving process hangs, killing it so that another process can start', {
      process: child.process.pid,
    })
    // The next attempt to kill it comes after another silence.
    child.silence.onBeat()
    child.process.kill('SIGKILL')
  }

  #onExit(child: Child, code: number | null, signal: NodeJS.Signals | null): void {
    this.#children.delete(child)
    for (const { handle } of child.arriving.splice(0)) handle.close()
    if (this.#current?.successor === child)
      send(this.#current, { type: 'successor-ended', code, signal })
    if (child === this.#current) {
      this.#current = undefined
      child.successor?.process.kill('SIGKILL')
      this.#onLost(code ?? signal!, child.servingSinceMs)
    }
    this.#endIfDone()
  }

  #onLost(how: number | NodeJS.Signals, servingSinceMs: number | undefined): void {
    if (this.#isStopping || this.#state === undefined) {
      this.#code = typeof how === 'number' ? how : Number(how !== 'SIGTERM')
      if (!this.#isStopping) this.#stop()
      return
    }
    this.#failedStarts = servingSinceMs === undefined ? this.#failedStarts + 1 : 0
    const nowMs = performance.now()
    const delayMs = this.#backoff.delayMs(nowMs - (servingSinceMs ?? nowMs))
    logError('the serving process ended, starting another process of the front', { how, delayMs })
    this.#restart = setTimeout(() => this.#start(), delayMs)
  }

  /** `stopping`: it would take another signal as the order to end at once. */
  #stop(stopping?: Child): void {
    this.#isStopping = true
    clearTimeout(this.#restart)
    for (const child of this.#children) if (child !== stopping) child.process.kill('SIGTERM')
    this.#endIfDone()
  }

  #endIfDone(): void {
    if (this.#isStopping && this.#children.size === 0) this.#ended.resolve(this.#code)
  }
}

/** The successor has its sockets from the keeper, under other numbers than its predecessor knows. */
function relay(successor: Child, message: FromPredecessor): void {
  if (message.type !== 'inheritance') send(successor, message)
  else
    send(successor, {
      ...message,
      inheritance: { ...message.inheritance, sockets: successor.inherited },
    })
}

function send(child: Child, message: FromKeeper): void {
  child.process.send(message)
}

function logError(msg: string, fields: object): void {
  const line = {
    level: 'error',
    time: new Date(),
    role: 'keeper',
    pid: process.pid,
    ...fields,
    msg,
  }
  standardOutput('stderr').write(`${JSON.stringify(line)}\n`)
}

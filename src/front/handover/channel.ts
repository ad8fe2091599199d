/**
 * The IPC channel between two processes of a front, which may run on different versions of Node. It carries JSON,
 * because an older V8 cannot read the serialization of a newer one. Releases before 0.7.0 know only V8's format.
 */
import type { ChildProcess, SpawnOptions } from 'node:child_process'
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import { fromJson, type Json, toJson } from './json-values.ts'

/** Has the pid of a parent whose channel carries JSON. Grandchildren inherit it, but have another parent. */
const JSON_PARENT_ENV = 'ARIES_JSON_PARENT'

/** False below a process of a release before 0.7.0. */
export const HAS_JSON_PARENT = process.env[JSON_PARENT_ENV] === String(process.ppid)

function isPacked(message: unknown): message is { readonly packed: Json } {
  return typeof message === 'object' && message !== null && 'packed' in message
}

/** The type stays readable for preloaded code that listens to the channel, as it was before 0.7.0. */
function pack(message: object): object {
  return { ...('type' in message && { type: message.type }), packed: toJson(message) }
}

/** The content of a message that has arrived in either format. */
export function unpack<Message>(message: unknown): Message {
  return (isPacked(message) ? fromJson(message.packed) : message) as Message
}

/** Resolves when the message is written, or the parent has ended. */
export function tellParent(message: object, handle?: unknown): Promise<void> {
  const sent = HAS_JSON_PARENT ? pack(message) : message
  return new Promise((resolve) => {
    if (process.connected) process.send!(sent, handle as Socket | undefined, {}, () => resolve())
    else resolve()
  })
}

/** Spawns the process with this format of its channel, and with these variables besides its others. */
type Spawn = (channel: Required<Pick<SpawnOptions, 'serialization' | 'env'>>) => ChildProcess

/**
 * A new process of the front. It emits `message`, `exit` and `error` as a child process does. The format of a channel is
 * fixed at the start, so a process whose first message shows an old release is started again. It has done nothing yet.
 */
export class FrontProcess<Sent extends object> extends EventEmitter {
  readonly #spawn: Spawn
  #isJson = true
  #child: ChildProcess

  /** Throws what `spawn` throws. */
  constructor(spawn: Spawn) {
    super()
    this.#spawn = spawn
    this.#child = this.#start()
  }

  get child(): ChildProcess {
    return this.#child
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  get exitCode(): number | null {
    return this.#child.exitCode
  }

  get signalCode(): NodeJS.Signals | null {
    return this.#child.signalCode
  }

  send(message: Sent): void {
    // It fails only if the process has ended, which its exit reports.
    this.#child.send(this.#isJson ? pack(message) : message, () => {})
  }

  kill(signal: NodeJS.Signals): void {
    this.#child.kill(signal)
  }

  #start(): ChildProcess {
    const child = this.#spawn({
      serialization: this.#isJson ? 'json' : 'advanced',
      env: { [JSON_PARENT_ENV]: this.#isJson ? String(process.pid) : undefined },
    })
    for (const event of ['exit', 'error']) {
      child.on(event, (...args: unknown[]) => {
        if (child === this.#child) this.emit(event, ...args)
      })
    }
    let isFirst = true
    child.on('message', (message, handle) => {
      if (child !== this.#child) return
      if (isFirst && this.#isJson && !isPacked(message)) this.#startOldRelease()
      else this.emit('message', unpack(message), handle)
      isFirst = false
    })
    return child
  }

  /** If no other process starts, the exit of the first one is reported. */
  #startOldRelease(): void {
    const isUnwanted = this.#child.killed || (this.exitCode ?? this.signalCode) !== null
    this.#child.kill('SIGKILL')
    if (isUnwanted) return
    this.#isJson = false
    try {
      const child = this.#start()
      if (child.pid !== undefined) this.#child = child
    } catch (error) {
      this.emit('error', error)
    }
  }
}

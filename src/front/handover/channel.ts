/**
 * The IPC channel between two processes of a front, which may run on different versions of Node. It carries JSON,
 * because an older V8 cannot read the serialization of a newer one.
 */
import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process'
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import type { Command } from '../../base/own-command.ts'
import { fromJson, type Json, toJson } from './json-values.ts'

/** Has the pid of the parent. A running process of 0.9.0 expects it, and otherwise sends in V8's format. */
const JSON_PARENT_ENV = 'ARIES_JSON_PARENT'

function isPacked(message: unknown): message is { readonly packed: Json } {
  return typeof message === 'object' && message !== null && 'packed' in message
}

/** The type stays readable without `unpack`, which a running process of 0.9.0 expects. */
function pack(message: object): object {
  return { ...('type' in message && { type: message.type }), packed: toJson(message) }
}

/** The content of a message. Those that preloaded code sends are not packed. */
export function unpack<Message>(message: unknown): Message {
  return (isPacked(message) ? fromJson(message.packed) : message) as Message
}

/** Resolves when the message is written, or the parent has ended. */
export function tellParent(message: object, handle?: unknown): Promise<void> {
  const sent = pack(message)
  return new Promise((resolve) => {
    if (process.connected) process.send!(sent, handle as Socket | undefined, {}, () => resolve())
    else resolve()
  })
}

/** A new process of the front. It emits `message`, `exit` and `error` as a child process does. */
export class FrontProcess<Sent extends object> extends EventEmitter {
  readonly child: ChildProcess

  /** Throws what `spawn` throws. */
  constructor({ file, args }: Command, stdio: StdioOptions, env: NodeJS.ProcessEnv) {
    super()
    this.child = spawn(file, args, {
      stdio,
      env: { ...env, [JSON_PARENT_ENV]: String(process.pid) },
    })
      .on('message', (message, handle) => this.emit('message', unpack(message), handle))
      .on('exit', (code, signal) => this.emit('exit', code, signal))
      .on('error', (error) => this.emit('error', error))
  }

  get pid(): number | undefined {
    return this.child.pid
  }

  get exitCode(): number | null {
    return this.child.exitCode
  }

  get signalCode(): NodeJS.Signals | null {
    return this.child.signalCode
  }

  send(message: Sent): void {
    // It fails only if the process has ended, which its exit reports.
    this.child.send(pack(message), () => {})
  }

  kill(signal: NodeJS.Signals): void {
    this.child.kill(signal)
  }
}

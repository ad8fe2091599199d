/**
 * The worker and the task of a `ScriptedCluster`. They run the functions that a test has written beside a copy of this
 * module; a request only names one. Those functions can use the `TOOLS`, but no other variable of the test.
 */
import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { compileFunction } from 'node:vm'
import { type Task, Worker, type WorkerSocket } from 'aries'

const TOOLS = { note, isOpen, wait, forever, failure }

const pathOf = (name: string): string => join(import.meta.dirname, name)

/** Tells the test something, also from a turn that is undone. */
export function note(line: string): void {
  appendFileSync(pathOf('notes'), `${line}\n`)
}

export function isOpen(gate: string): boolean {
  return existsSync(pathOf(`${gate}.open`))
}

/** Notes the name of the gate, and waits until the test opens it. */
export async function wait(gate: string): Promise<void> {
  note(gate)
  while (!isOpen(gate)) await sleep(20)
}

export function forever(): Promise<never> {
  return new Promise(() => undefined)
}

/** What the work throws, in a form that a response can carry. */
export async function failure(work: () => unknown): Promise<Record<string, unknown>> {
  try {
    return { result: await work() }
  } catch (error) {
    const { name, code, message, worker } = error as Record<string, unknown>
    return { name, code, message, worker }
  }
}

/** Runs the script that the URL or message names. */
export function runScript(text: string, self: unknown, event: unknown): unknown {
  const [, number] = /script=(\d+)/.exec(text)!
  const make = compileFunction(readFileSync(pathOf(`${number}.js`), 'utf8'), Object.keys(TOOLS))
  return make(...Object.values(TOOLS))(self, event)
}

async function answer(request: Request, self: unknown): Promise<Response> {
  const result = await runScript(request.url, self, request)
  return result instanceof Response ? result : Response.json(result ?? null)
}

export const task: Task = (request, ctx) => answer(request, ctx)

export class Scripted extends Worker<Record<string, unknown>> {
  override fetch(request: Request): Promise<Response> | Response {
    return answer(request, this)
  }

  /** Every client hears a message that names no script, with its number. */
  override webSocketMessage(
    socket: WorkerSocket,
    message: string | Uint8Array,
  ): void | Promise<void> {
    const text = String(message)
    if (text.startsWith('script=')) return runScript(text, this, socket) as Promise<void>
    return this.tell(`${this.add('said')}:${text}`)
  }

  override webSocketClose(_socket: WorkerSocket, code: number): void {
    this.state.set('closed', code)
  }

  override alarm(_at: number, name = 'alarm'): void {
    this.add(name)
  }

  add(name = 'n'): number {
    const count = Number(this.state.get(name) ?? 0) + 1
    this.state.set(name, count)
    return count
  }

  /** In entries of 16 KB. */
  fill(bytes: number): void {
    for (let at = 0; at < bytes; at += 16_384) {
      this.state.set(`fill ${at}`, new Uint8Array(16_384).fill(at % 251))
    }
  }

  tell(message: string | Uint8Array): void {
    for (const socket of this.webSockets) socket.send(message)
  }
}

/** Threads that load their code before their `workerData` is known, and the code of a thread run in another. */
import { EventEmitter, once } from 'node:events'
import {
  MessageChannel,
  type MessagePort,
  parentPort,
  Worker,
  type WorkerOptions,
  workerData,
} from 'node:worker_threads'
import { ownFilesFlags } from './own-files.ts'
import { ownEnvironment } from './project-variables.ts'

const preloaded = new Map<string, Worker>()

/** Starts a module of Aries in a thread, which inherits no flags of Node. */
export function newThread(entry: URL, options: WorkerOptions = {}): Worker {
  return new Worker(entry, { env: ownEnvironment(), ...options, execArgv: ownFilesFlags() })
}

/** Starts the thread of the next `startThread`, which then loads while the process reads its configuration. */
export function startEarly(entry: URL, options: WorkerOptions): void {
  const thread = newThread(entry, options)
  // The process may end without having used it.
  thread.unref()
  preloaded.set(entry.href, thread)
}

/** The thread reads its `workerData` by `threadSetup`. */
export function startThread(entry: URL, options: WorkerOptions): Worker {
  const thread = preloaded.get(entry.href)
  if (thread === undefined) return newThread(entry, options)
  preloaded.delete(entry.href)
  thread.ref()
  thread.postMessage(options.workerData)
  return thread
}

/** The `workerData` of this thread, which comes as its first message if the thread was started early. */
export async function threadSetup<T>(): Promise<T> {
  if (workerData) return workerData as T
  const [setup] = (await once(parentPort!, 'message')) as [T]
  return setup
}

interface ThreadEvents {
  message: [message: never]
  error: [error: unknown]
  exit: []
}

/** Runs the code of a thread in this one, with the events of a `Worker`. It ends when it closes its port. */
export class SameThreadWorker extends EventEmitter<ThreadEvents> {
  readonly #port: MessagePort

  constructor(run: (port: MessagePort) => Promise<void>) {
    super()
    const { port1, port2 } = new MessageChannel()
    this.#port = port1
    port1.on('message', (message) => this.emit('message', message as never))
    port1.once('close', () => this.emit('exit'))
    run(port2).catch((error: unknown) => {
      this.emit('error', error)
      port2.close()
    })
  }

  postMessage(message: object): void {
    this.#port.postMessage(message)
  }

  /** Closes the port. Running code continues until it ends by itself or with the process. */
  async terminate(): Promise<void> {
    this.#port.close()
  }
}

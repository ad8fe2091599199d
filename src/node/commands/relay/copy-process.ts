/** One copy of a command, from the choice of its port until none of its processes is left. */

import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Address } from '../../../base/address.ts'
import type { Outbox } from '../../../host/authors/printed.ts'
import { argvOf, programProblem } from '../../../programs/launch.ts'
import { listensBeyondLoopback } from '../../../programs/listeners.ts'
import { lowStartMs } from '../../../programs/low-start.ts'
import { ProcessTree } from '../../../programs/process-tree.ts'
import { Program } from '../../../programs/program.ts'
import { CopyOutput } from './copy-output.ts'
import type { Firewall } from './firewall.ts'
import { forgetGroup, recordedGroup, recordGroup } from './group-file.ts'
import { freePort, isRefusing, readinessOf, whyNotListening } from './readiness.ts'
import type { CopyEvents, CopyStart } from './relay-ipc.ts'

const READY_POLL_MS = { connection: 25, path: 100 }
/** A background process is ready when it has run for so long. */
const BACKGROUND_READY_MS = 3_000
/** From this time on, the node says why a copy is not ready. */
const DELAYED_MS = 5_000
/** A ready copy that has refused so many connections in a row has ended its server, as under a program that watches files. */
const REFUSALS = { max: 5, intervalMs: 2_000 }
/** How the loader leaves `$PORT` in a list or in `env`. */
const PORT = /\$\{PORT\}/g
/** How a shell reports that its program was killed. */
const KILLED_CODE = 137

interface CopyProcessDeps {
  readonly events: CopyEvents
  readonly outbox: Outbox
  readonly firewall: Firewall
  /** Whether another copy has been given the port. */
  readonly isTaken: (port: number) => boolean
  /** Resolves when the node knows the port of the relay, which fronts need to reach the copy. */
  readonly listening: Promise<void> | undefined
}

export class CopyProcess {
  /** Undefined until the program has started. */
  program: Program | undefined
  port = 0
  /** Set while the copy takes connections. */
  address: Address | undefined
  /** See `CopyStart`. */
  needsLease: boolean
  readonly #deps: CopyProcessDeps
  readonly #start: CopyStart
  readonly #output: CopyOutput
  readonly #lowMs: number
  readonly #over = new AbortController()
  /** It listens on more than loopback. */
  #isWide = false
  /** And no firewall of Aries closes its port. */
  #isOpen = false
  #isKilled = false
  /** It is a background process, and ready. */
  #isWorking = false

  constructor(deps: CopyProcessDeps, start: CopyStart) {
    this.#deps = deps
    this.#start = start
    this.needsLease = start.needsLease === true
    this.#lowMs = start.startsLow ? lowStartMs() : 0
    this.#output = new CopyOutput(deps.outbox, start)
    void this.#run()
      .catch((error: Error) => this.#fail(`could not be started: ${error.message}`))
      .then(() => {
        deps.firewall.release(this.port)
        deps.events.gone({ id: start.id })
      })
  }

  stop(): void {
    this.address = undefined
    this.#over.abort()
  }

  /** Ends the copy at once, also while it has time to stop. */
  kill(how: string): void {
    if (!this.#isKilled) this.#output.remark(`the copy ${how}`)
    this.#kill()
  }

  /** The lease of the node has ended. */
  fence(): void {
    if (!this.needsLease) return
    this.#fail('was killed, because its node could not renew its lease in the store', true)
    this.#kill()
  }

  #kill(): void {
    this.#isKilled = true
    this.program?.signal('SIGKILL')
    void this.program?.end()
    this.stop()
  }

  async #run(): Promise<void> {
    const { id, config, groupFile } = this.#start
    await this.#deps.listening
    await this.#awaitPredecessor()
    const program = await this.#spawn()
    if (!program) return
    this.program = program
    if (this.#isKilled) this.#kill()
    if (groupFile) recordGroup(groupFile, program.pid)
    this.#deps.events.started({ id, pid: program.pid, port: this.port })
    void program.exited.then(({ exitCode, signal, cause }) => {
      const how = signal === null ? `ended with code ${exitCode}` : `was ended by ${signal}`
      const isDone = exitCode === 0 && this.#isWorking
      const hint = exitCode === 0 && !isDone ? 'the command must stay in the foreground' : cause
      const wasKilled = signal === 'SIGKILL' || exitCode === KILLED_CODE
      this.#fail(hint ? `${how}; ${hint}` : how, wasKilled, isDone)
    })
    // The watch ends with an error when the copy is stopped.
    this.#watch().catch(() => undefined)
    if (!this.#over.signal.aborted) await once(this.#over.signal, 'abort')
    await program.end({
      signal: config.stopSignal,
      timeoutMs: config.stopTimeoutMs,
      onTimeout: () =>
        this.#output.remark('the copy is killed, because it still runs after stopTimeoutMs'),
      ...(this.port > 0 && { port: this.port }),
    })
    if (groupFile) forgetGroup(groupFile)
    await program.closeOutput()
  }

  /** After a crash of the node, the group of the last copy may need a moment to end. */
  async #awaitPredecessor(): Promise<void> {
    const { id, groupFile } = this.#start
    const group = groupFile === undefined ? undefined : recordedGroup(groupFile)
    if (group === undefined) return
    const why = `waits for the end of its predecessor, the process group ${group}`
    const late = setTimeout(() => this.#deps.events.delayed({ id, why }), DELAYED_MS)
    const tree = new ProcessTree(group)
    // The guard of 0.9.0 has killed the first group, and has left the others running.
    await tree.untilGone((left) => {
      if (left.length > 0 && !left.some(({ pid }) => pid === group)) tree.signalAll('SIGKILL', left)
    }, this.#over.signal)
    clearTimeout(late)
  }

  /** Undefined: the copy was stopped meanwhile. */
  async #spawn(): Promise<Program | undefined> {
    const { command, cwd, env: own = {}, isBackground } = this.#start.config
    const problem = await programProblem(command, { cwd, env: this.#start.env })
    if (problem !== undefined) throw new Error(problem)
    if (!isBackground) await this.#takePort()
    if (this.#over.signal.aborted) return undefined
    const env = { ...this.#start.env } as NodeJS.ProcessEnv
    if (!isBackground) env['PORT'] = String(this.port)
    const withPort = (text: string): string => text.replaceAll(PORT, env['PORT'] ?? '')
    for (const name of Object.keys(own)) env[name] = withPort(env[name]!)
    const argv = argvOf(typeof command === 'string' ? command : command.map(withPort))
    // Hosts have the same score. Without it, they would all be killed before a copy that leaks.
    const start = { argv, cwd, env, isKilledFirst: true, measuresWaiting: true, lowMs: this.#lowMs }
    return Program.start(start, (stream, chunks) => this.#output.read(stream, chunks))
  }

  async #takePort(): Promise<void> {
    while (this.port === 0) {
      const port = await freePort()
      if (!this.#deps.isTaken(port)) this.port = port
    }
    await this.#deps.firewall.close(this.port)
    if (this.#start.wasOpen) this.#judgePort(true)
  }

  async #watch(): Promise<void> {
    const { signal } = this.#over
    if (this.#start.config.isBackground) {
      await sleep(BACKGROUND_READY_MS, undefined, { signal })
      this.#isWorking = true
      return this.#deps.events.ready({ id: this.#start.id, host: '' })
    }
    const host = await this.#untilReady()
    signal.throwIfAborted()
    this.program!.lowStart.end()
    const address = { host, port: this.port }
    this.address = address
    this.#deps.events.ready({ id: this.#start.id, host })
    // A program may open its addresses one after another.
    await sleep(REFUSALS.intervalMs, undefined, { signal })
    this.#isWide ||= await listensBeyondLoopback(this.port)
    signal.throwIfAborted()
    // Another process may get the same port at another address.
    if (!this.#isWide) this.#deps.firewall.release(this.port)
    for (let refusals = 0; refusals < REFUSALS.max;) {
      this.#judgePort(this.#isWide)
      await sleep(REFUSALS.intervalMs, undefined, { signal })
      refusals = (await isRefusing({ ...address, sendProxy: this.#start.probe.sendProxy }, signal))
        ? refusals + 1
        : 0
    }
    this.#fail('no longer listens on its port')
  }

  /** Resolves with the address on which the copy listens. */
  async #untilReady(): Promise<string> {
    const { id, startTimeoutMs } = this.#start
    const readiness = readinessOf(this.#start, this.port)
    const { signal } = this.#over
    const beganMs = performance.now()
    const endMs = beganMs + this.#lowMs + startTimeoutMs
    for (let toldMs = beganMs; ;) {
      const leftMs = endMs - performance.now()
      const { host, problem } = await readiness(Math.ceil(leftMs))
      if (host ?? problem) this.#judgePort(this.#isWide || (await listensBeyondLoopback(this.port)))
      if (host !== undefined) return host
      const why = async (): Promise<string> =>
        problem ?? whyNotListening(this.program!.pid, this.port)
      const nowMs = performance.now()
      if (nowMs >= endMs)
        this.#fail(`was not ready within ${startTimeoutMs} ms (startTimeoutMs): it ${await why()}`)
      else if (nowMs - toldMs >= DELAYED_MS) {
        toldMs = nowMs
        this.#deps.events.delayed({ id, why: await why() })
      }
      await sleep(READY_POLL_MS[problem ? 'path' : 'connection'], undefined, { signal })
    }
  }

  /** A copy that already serves goes on, and its node warns. */
  #judgePort(isWide: boolean): void {
    const { id, openFailure } = this.#start
    const isOpen = isWide && !this.#deps.firewall.isClosed(this.port)
    this.#isWide = isWide
    if (isOpen && openFailure !== undefined && !this.address) this.#fail(openFailure)
    else if (isOpen !== this.#isOpen) this.#deps.events.open({ id, isOpen })
    this.#isOpen = isOpen
  }

  #fail(how: string, wasKilled = false, isDone = false): void {
    if (this.#over.signal.aborted) return
    const end = { how, output: this.#output.last, wasKilled, isDone }
    this.#output.remark(`the copy ${how}`)
    this.#deps.events.failed({ id: this.#start.id, end })
    this.stop()
  }
}

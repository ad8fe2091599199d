import { type ChildProcess, fork } from 'node:child_process'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { DEV_V8_FLAGS, runningNode } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import type { Logger } from '../../base/log.ts'
import { ownFilesForChild } from '../../base/own-files.ts'
import { type Arguments, type MethodName, Port, type Result } from '../../base/port.ts'
import { type Values, valuesForModules } from '../../base/project-variables.ts'
import { warmsUp } from '../../base/warm-up.ts'
import { sleep, type World } from '../../base/world.ts'
import { environmentForCode } from '../../config/environment.ts'
import { DEV } from '../../config/running.ts'
import type { CodeStart } from '../../config/schema/push.ts'
import type { ChildMethods } from '../../host/control/child-ipc.ts'
import { guardSessions } from '../../programs/guard.ts'
import { LowStart } from '../../programs/low-start.ts'
import { endGroupAtExit } from '../../programs/own-groups.ts'
import type { ResponseQuery } from '../../wire/rpc.ts'
import type { StartDeps } from './code-images.ts'
import { LoadOutcome } from './load-outcome.ts'

/** A start takes half a second on an idle machine, and much longer on a busy or swapping one. */
export const READY_TIMEOUT_MS = 60_000

/** A process that has not counted its responses in this time is blocked, or short of CPU time. */
const ANSWER_MS = 500

/** Descriptor of the code image in a child process, whose first argument says whether there is one. */
const IMAGE_FILE = 4

export interface ChildInit {
  readonly role: 'pool' | 'host' | 'relay'
  readonly entry: URL
  readonly execArgv?: readonly string[]
  readonly codeStart?: CodeStart | undefined
  /** They come with the setup, so that Node and Aries start without them. */
  readonly variables?: Values
  /** In its own session, so that a signal to the node's process group does not reach it. */
  readonly detached?: boolean
  /** Descriptors that the process inherits from `IMAGE_FILE` on. */
  readonly files?: readonly [image: number | undefined, ...(number | 'pipe' | undefined)[]]
  /** The first message to the process, which answers by telling `ready`. */
  readonly setup: object
  /** Called for each message of the process, before it is served. */
  readonly onMessage?: () => void
  /** The process is gone, on request or not. `how` describes the end. */
  readonly onExit: (how: string, ranMs: number, signal: NodeJS.Signals | null) => void
}

/** What the program of every child serves. `setup` has the same form in all releases: see `childLog`. */
interface ProgramMethods {
  setup(params: { readonly setup: object; readonly variables?: Values | undefined }): void
  shutdown(params: { readonly keepsSessions: boolean }): void
}

/**
 * A child process of a node, from fork to exit. It exits when the IPC channel to the node closes. `Methods`: what it
 * serves.
 */
export class Child<Methods> {
  readonly #log: Logger
  readonly #world: World
  readonly #environment: StartDeps['environment']
  readonly #init: ChildInit
  readonly #ended = Promise.withResolvers<string>()
  readonly ipc = new Port<Methods>({
    postMessage: (message, transfer?: readonly Socket[]) => this.#send(message, transfer?.[0]),
  })
  readonly #program = this.ipc as unknown as Port<ProgramMethods>
  #process: ChildProcess | undefined
  lowStart: LowStart | undefined
  /** The port that it listens on. 0 before it listens and after it has ended. */
  port = 0
  /** How it has ended. */
  ending: string | undefined

  constructor(deps: Omit<StartDeps, 'images'>, init: ChildInit) {
    this.#log = deps.log
    this.#world = deps.world
    this.#environment = deps.environment
    this.#init = init
  }

  /** 0 before the process is started and after it has ended. */
  get pid(): number {
    return this.#process?.pid ?? 0
  }

  /** The last of `ChildInit.files`, if that is a pipe. */
  get pipe(): Duplex | undefined {
    return this.#process?.stdio[IMAGE_FILE + (this.#init.files ?? []).length - 1] as
      | Duplex
      | undefined
  }

  /** Starts the process. Resolves when it listens, and rejects when it does not. `lowMs`: see `LowStart`. */
  start(lowMs = 0): Promise<void> {
    const { role } = this.#init
    return new Promise((resolve, reject) => {
      const fail = (why: string): void => {
        late.cancel()
        reject(new AriesError('ARIES_E_NO_TARGET', `the new ${role} process ${why}`))
      }
      const late = this.#world.clock.after(lowMs + READY_TIMEOUT_MS, () => {
        this.kill()
        fail(`was not ready after ${READY_TIMEOUT_MS} ms`)
      })
      this.ipc.serve({
        ready: ({ port }: { port?: unknown }) => {
          // The code of authors may tell the same to a process manager.
          if (typeof port !== 'number') return
          this.port = port
          late.cancel()
          resolve()
        },
      })
      void this.#ended.promise.then(fail)
      this.#spawn(lowMs)
    })
  }

  /** Does nothing if the process does not run. */
  readonly tell = this.ipc.tell.bind(this.ipc)

  /** Rejects with `ARIES_E_NO_TARGET` if the process does not listen, or ends before it has answered. */
  call<Name extends MethodName<Methods>>(
    name: Name,
    ...args: Arguments<Methods[Name]>
  ): Promise<Result<Methods[Name]>> {
    if (this.port !== 0) return this.ipc.call(name, ...args)
    const words = `the ${this.#init.role} process of the node is restarting`
    return Promise.reject(new AriesError('ARIES_E_NO_TARGET', words))
  }

  /** `socket`: a connection without an owner here, from which nothing was read. */
  #send(message: object, socket: Socket | undefined): void {
    const child = this.#process
    if (!child?.connected) {
      socket?.destroy()
      return
    }
    // A socket object would read in the other process at once. Its handle does not.
    const { _handle: handle } = (socket ?? {}) as { _handle?: Socket }
    child.send(message, handle, undefined, (error) => {
      socket?.destroy()
      // The exit handler deals with a process that has died meanwhile.
      if (error) this.#log.debug({ err: error }, 'message to child not sent')
    })
  }

  /** Ends the process at once. */
  kill(): void {
    this.#process?.kill('SIGKILL')
  }

  /**
   * Asks the process to finish, and resolves when it has ended. Kills it after `graceMs`, if that is given.
   * `keepsSessions`: see `Host.stop`.
   */
  async stop(graceMs: number | undefined, keepsSessions = false): Promise<void> {
    if (!this.#process) return
    this.#program.tell('shutdown', { keepsSessions })
    if (graceMs !== undefined) this.killAfter(graceMs)
    await this.#ended.promise
  }

  /** Kills the process unless it has ended within `graceMs`. */
  killAfter(graceMs: number): void {
    const kill = this.#world.clock.after(graceMs, () => this.endOverdue(graceMs))
    void this.#ended.promise.then(() => kill.cancel())
  }

  /** Kills the process, which has had `graceMs` to finish. */
  endOverdue(graceMs: number): void {
    this.#log.warn(
      { role: this.#init.role, graceMs },
      'a child process of the node did not finish in time and is killed, so its running requests fail',
    )
    this.onOverdue(graceMs)
  }

  protected onOverdue(_graceMs: number): void {
    this.kill()
  }

  /** Resolves when the process has ended. */
  get ended(): Promise<unknown> {
    return this.#ended.promise
  }

  #fork(detached: boolean): ChildProcess {
    const { files = [], codeStart } = this.#init
    const args = files[0] === undefined ? [] : [String(IMAGE_FILE)]
    // With it, libraries of authors would tell systemd that the node is ready or stops.
    const { NOTIFY_SOCKET: _, ...env } = environmentForCode(codeStart)
    const own = ownFilesForChild(IMAGE_FILE + files.length)
    const inherited = [...files, own.file].map((file) => file ?? 'ignore')
    const devFlags = process.env[DEV] === '1' ? DEV_V8_FLAGS : []
    return fork(fileURLToPath(this.#init.entry), args, {
      cwd: codeStart?.cwd,
      execPath: runningNode(),
      serialization: 'advanced',
      env: { ...(this.#environment?.(env) ?? env), ...own.env },
      detached,
      execArgv: [...(this.#init.execArgv ?? []), ...devFlags, ...own.execArgv],
      stdio: ['ignore', 'inherit', 'inherit', 'ipc', ...inherited],
    })
  }

  #spawn(lowMs: number): void {
    const startedMs = this.#world.clock.nowMs()
    const end = (how: string, signal: NodeJS.Signals | null): void => {
      this.port = 0
      this.#process = undefined
      this.ending = how
      this.#ended.resolve(how)
      this.ipc.close(new AriesError('ARIES_E_NO_TARGET', `the ${this.#init.role} process ${how}`))
      this.#init.onExit(how, this.#world.clock.nowMs() - startedMs, signal)
    }
    // Node throws some reasons and emits others, without an `exit`: no memory, too many processes, no program.
    const refused = (error: Error): void => end(`could not be started: ${error.message}`, null)
    // In the session of the node, its threads would share the node's part of full cores, and the lease could expire.
    // A low priority would also leave no room to other programs.
    const isApart = lowMs > 0 || (warmsUp() && process.env[DEV] !== '1')
    let child: ChildProcess
    try {
      child = this.#fork(this.#init.detached === true || isApart)
    } catch (error) {
      process.nextTick(refused, error)
      return
    }
    if (child.pid === undefined) {
      child.once('error', refused)
      return
    }
    this.#process = child
    if (lowMs > 0) this.lowStart = new LowStart(child.pid, lowMs)
    if (isApart && !this.#init.detached) {
      // A signal to the node's process group has to end it, even if it is blocked.
      guardSessions(this, [child.pid])
      child.once('exit', () => guardSessions(this))
      endGroupAtExit(child)
    }
    child.on('message', (message) => {
      this.#init.onMessage?.()
      this.ipc.receive(message)
    })
    child.on('error', (error) =>
      this.#log.error(
        { err: error, role: this.#init.role },
        `could not start or signal the ${this.#init.role} process`,
      ),
    )
    child.once('exit', (code, signal) => {
      end(signal === null ? `ended with code ${code}` : `was ended by ${signal}`, signal)
    })
    this.#program.tell('setup', { setup: this.#init.setup, variables: this.#init.variables })
  }
}

/** A host or a pool: it runs one generation of the authors' code, and listens for requests. */
export abstract class ServerProcess<Methods extends ChildMethods> extends Child<Methods> {
  /** Counted from 1. */
  readonly generation: number
  /** Why modules of authors do not load in the process. */
  unloaded: readonly string[] = []
  readonly loadOutcome: LoadOutcome
  /** The process is about to end: it gets no new work, and its end is no crash. */
  retiring = false
  /** When `Supervisor.retire` began, and when it asked the process to finish. */
  retiredMs: number | undefined
  finishesSinceMs: number | undefined
  /** When a deploy has replaced or withdrawn its code. `OldProcesses` ends the process in time. */
  outdatedMs: number | undefined
  readonly #server = this as unknown as Child<ChildMethods>
  readonly #deps: StartDeps
  /** The question for responses that the process has not answered yet. */
  #asking: Promise<unknown> | undefined
  #isCutOff = false

  constructor(deps: StartDeps, generation: number, init: ChildInit) {
    const { codeStart, variables } = deps.images.releases.codeOf(generation) ?? {}
    super(deps, { ...init, codeStart, variables: valuesForModules(variables) })
    this.#deps = deps
    this.generation = generation
    this.loadOutcome = new LoadOutcome(deps)
  }

  /** The running responses in its last report. */
  abstract get reportedResponses(): number

  /** The number of running responses that the query selects. Undefined: the process does not answer. */
  async responses(query: ResponseQuery): Promise<number | undefined> {
    const late = sleep(this.#deps.world.clock, ANSWER_MS).then(() => undefined)
    // Questions must not pile up in front of a blocked process.
    if (this.#asking && (await Promise.race([this.#asking, late])) === undefined) return undefined
    const asking = this.#server.call('responses', query).catch(() => 0)
    this.#asking = asking
    return Promise.race([asking, late])
  }

  /** Resolves with the number of responses that the process has cut, however late that is. */
  cutResponses(query: ResponseQuery): Promise<number> {
    return this.#server.call('responses', { ...query, cuts: true }).catch(() => 0)
  }

  /** Kills the process, and counts its responses. `why` completes "were cut, because". */
  async cutOff(why: string): Promise<void> {
    this.cutOffAtOnce(why, await this.responses({ ageMsMin: 0 }))
  }

  /** Like `cutOff`, for a process that may not answer. */
  cutOffAtOnce(why: string, responses = this.reportedResponses): void {
    if (!this.#isCutOff) this.#deps.onCut?.(responses, why)
    this.#isCutOff = true
    this.retiring = true
    this.kill()
  }

  protected override onOverdue(graceMs: number): void {
    void this.cutOff(`their process had to end after ${graceMs} ms`)
  }

  /** True while the process listens and is not about to end. */
  get isUsable(): boolean {
    return this.port !== 0 && !this.retiring
  }

  /** Passes on a connection that was made while the process did not run. */
  accept(socket: Socket): void {
    this.#server.tell('connection', {}, [socket])
  }

  /** Resolves when the process sends and accepts these tokens, or is gone. */
  async setTokens(tokens: MemberCredentials): Promise<void> {
    // A process that does not listen yet gets the tokens before its first request.
    if (this.port === 0) this.#server.tell('tokens', { tokens })
    else await this.#server.call('tokens', { tokens }).catch(() => undefined)
  }
}

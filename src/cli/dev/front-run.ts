import { appendTo, createLogger, type Logger } from '../../base/log.ts'
import { type Running, STDOUT } from '../../config/running.ts'
import type { Config } from '../../config/schema.ts'
import { ConfigWatch } from '../../config/watch.ts'
import type { GivenConfig } from '../members/given-config.ts'
import { CLUSTER_STOPS, handlersOf, type MemberMessage } from '../members/member.ts'
import { exitCodeOf } from '../terminal/output.ts'
import { type End, type Run, V8_FLAGS } from './process-run.ts'

interface FrontInit {
  readonly id: string
  /** Module and arguments for the process that replaces this front: see `aries restart`. */
  readonly args: readonly string[]
  readonly logFile: string
  readonly config: GivenConfig
  readonly mapFile?: string
}

/** A separate process would need 25 MB and a fifth of the CPU time of a start. */
export class FrontRun implements Run {
  readonly pid = process.pid
  readonly ended: Promise<End>
  readonly #init: FrontInit
  readonly #log: Logger
  readonly #running: Promise<Running>
  #watch: ConfigWatch | undefined
  #end: (end: End) => void = () => {}

  constructor(init: FrontInit) {
    this.#init = init
    const { id, config, logFile } = init
    const level = process.env['ARIES_LOG'] ?? config.config.log.level
    this.#log = createLogger({ role: 'front', id }, level, appendTo(logFile))
    this.ended = new Promise((resolve) => {
      this.#end = resolve
    })
    this.#running = this.#start()
    this.#running.then(
      async ({ stopped }) => this.#reportEnd(Number(await stopped)),
      (error: unknown) => {
        this.#log.fatal({ err: error }, 'the front cannot start')
        this.#reportEnd(exitCodeOf(error))
      },
    )
  }

  send(message: MemberMessage): boolean {
    void this.#running.then(
      (running) => {
        if (message.type === 'ended') running.reportEnded(message.id)
        else if (message.type === 'files') this.#watch?.check()
        else void running.stop(CLUSTER_STOPS)
      },
      () => undefined,
    )
    return true
  }

  terminate(): void {}

  /** Only reports the end. The connections close when the process exits. */
  kill(): void {
    this.#end({ code: null, how: 'was ended' })
  }

  async #start(): Promise<Running> {
    const { id, args, logFile, config: given, mapFile } = this.#init
    const { config, fingerprints } = given
    const { runFront } = await import('../../front/run-front.ts')
    const log = this.#log
    const running = await runFront({
      config: this.#withLogFile(config),
      configFile: config.file,
      checkRestart: async () => undefined,
      refresh: async () => this.#watch?.refresh(),
      id,
      log,
      isDev: true,
      successor: { args: [...V8_FLAGS, ...args], env: process.env, logFile },
    })
    const own = {
      setConfig: (changed: Config) => running.setConfig(this.#withLogFile(changed)),
      setRefusal: (note: string | undefined) => running.setRefusal?.(note),
    }
    this.#watch = new ConfigWatch(
      config,
      handlersOf(own, { role: 'front', id, log, isDev: true, started: config }),
      { ...(mapFile && { mapFile }), isPollingDisabled: true, isDev: true, fingerprints },
    )
    void this.ended.then(() => this.#watch?.close())
    return running
  }

  /** Writes an access log for standard output to the log of the front, like a separate process. */
  #withLogFile(config: Config): Config {
    if (config.accessLog?.file !== STDOUT) return config
    return { ...config, accessLog: { ...config.accessLog, file: this.#init.logFile } }
  }

  #reportEnd(code: number): void {
    this.#end({ code, how: `ended with code ${code}` })
  }
}

/** Runs commands of the accepted release as jobs: those of `schedules`, and those of `aries run --`. */
import type { NodeCalls } from '../../admin/operations.ts'
import { AriesError, type ErrorCode, toAriesError } from '../../base/errors.ts'
import type { FinishTime } from '../../base/finish-time.ts'
import { limitError } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import { projectFolderOf } from '../../config/find.ts'
import { nodesOfData } from '../../config/linked-folders.ts'
import { listOf } from '../../config/routes.ts'
import { ruleOf, scheduledCommands } from '../../config/schedule-entries.ts'
import type { CommandSchedule } from '../../config/schema/schedules.ts'
import type { Config } from '../../config/schema.ts'
import type { Membership } from '../../gossip/types.ts'
import { choose } from '../../placement/choose.ts'
import { argvOf } from '../../programs/launch.ts'
import type { Store } from '../../store/store.ts'
import type { JobInfo } from '../../wire/job.ts'
import type { Peers } from '../../wire/peers.ts'
import { WAITING } from '../../wire/rpc.ts'
import type { CommandSpec, RunEnd, RunOrder, ScheduledRun } from '../../wire/runs.ts'
import { commandEnvironment } from '../commands/environment.ts'
import type { RelayProcess } from '../commands/relay-process.ts'
import type { Placer } from '../placement/placer.ts'
import { Console, onTerminal } from './console.ts'
import { type JobTable, newJob, newJobId } from './job-table.ts'
import type { OwnJobs, RunStart } from './own-jobs.ts'
import { type ScheduledCommand, Scheduler, type SchedulerInit } from './scheduler.ts'

/** A node leaves a due time to each cheaper node for so long, and to at most `CHEAPER_MAX` of them. */
const TURN_MS = 400
const CHEAPER_MAX = 5
/** How many nodes are asked to start a run. */
const TRIES_MAX = 8
/** The most runs of `aries run --` on one node. */
const COMMANDS_MAX = 64
const POLL_MS = 50
/** How long a stop or drain waits for the store. */
const STORE_MS = 2_000
/** Only for the choice of the node. A run reserves nothing. */
const DEMAND = { cpu: 1, memoryBytes: 0, requests: 0, connections: 0, workers: 0 }
/** With these errors, another node may start the run. */
const OF_ONE_NODE: ReadonlySet<ErrorCode> = new Set([
  'ARIES_E_NO_TARGET',
  'ARIES_E_NO_ENDPOINT',
  'ARIES_E_NODE_UNREACHABLE',
  'ARIES_E_OVERLOADED',
  'ARIES_E_FENCED',
  'ARIES_E_RELEASE_REFUSED',
])

interface CommandRunsDeps {
  readonly table: JobTable
  readonly own: OwnJobs
  readonly store: Pick<Store, 'notes' | 'note' | 'nodes'>
  readonly relay: RelayProcess
  readonly membership: Membership
  readonly placer: Placer
  readonly peers: Peers<NodeCalls>
  readonly finishTime: FinishTime
  readonly log: Logger
  readonly world: World
}

interface CommandRunsInit extends Pick<SchedulerInit, 'node' | 'incarnation' | 'evictIfDead'> {
  readonly isDev: boolean
  /** The configuration in force, which may be that of a release on trial. */
  readonly currentConfig: () => Config
  readonly acceptedRelease: () => string | undefined
  /** Their id. */
  readonly acceptedVariables: () => string | undefined
  /** Why the node takes no new work. */
  readonly refusal: () => string | undefined
}

export class CommandRuns {
  readonly scheduler: Scheduler
  readonly #deps: CommandRunsDeps
  readonly #init: CommandRunsInit
  #lastAccepted: Config | undefined
  /** The drains and stops that wait for the runs. */
  #finishing = 0
  #isLeaving = false

  constructor(deps: CommandRunsDeps, init: CommandRunsInit) {
    this.#deps = deps
    this.#init = init
    this.scheduler = new Scheduler(deps, {
      ...init,
      newId: newJobId,
      commands: () => this.#scheduled(),
    })
  }

  get note(): string | undefined {
    const runs = this.#finishing > 0 ? this.#deps.own.runs : []
    if (runs.length === 0) return undefined
    const names = runs.map(({ id, name }) => `${name} (job ${id})`).join(', ')
    return `${WAITING}: ${names}, until \`finishTimeoutMs\` or \`aries kill\` ends it`
  }

  /** Code on trial runs nothing here, and neither does a node that has missed a push. Call it before the configuration changes. */
  acceptedConfig(): Config | undefined {
    const isAccepted = (config: Config | undefined): boolean =>
      config?.release === this.#init.acceptedRelease() &&
      config?.variables?.id === this.#init.acceptedVariables()
    const current = this.#init.currentConfig()
    if (current.release === undefined || isAccepted(current)) this.#lastAccepted = current
    else if (!isAccepted(this.#lastAccepted)) return undefined
    return this.#lastAccepted
  }

  /** Has the cheapest node start the run. */
  async submit(wanted: { command: CommandSpec } | { schedule: string }): Promise<JobInfo> {
    const { peers, table, world } = this.#deps
    const own = 'command' in wanted ? wanted.command.node : this.#scheduleOf(wanted.schedule).pin
    const pin = own ?? nodesOfData(this.acceptedConfig() ?? this.#init.currentConfig())
    const nodes = this.#ranked(pin)
    if (nodes.length === 0) {
      const known = this.#ranked(undefined).toSorted().join(', ')
      const words = `the command is for ${listOf(pin).join(', ')}, but the nodes that are alive are ${known}`
      throw new AriesError('ARIES_E_NO_TARGET', words)
    }
    const order = { ...wanted, id: newJobId() }
    let refusal: AriesError | undefined
    for (const node of nodes.slice(0, TRIES_MAX)) {
      try {
        await (node === this.#init.node ? this.start(order) : peers.call(node, 'startrun', order))
      } catch (thrown) {
        const error = toAriesError(thrown)
        if (!OF_ONE_NODE.has(error.code)) throw error
        refusal ??= error
        continue
      }
      // A scheduled run gets its job after its entry in the record of the schedule.
      for (
        let waitedMs = 0;
        waitedMs < STORE_MS && !(await table.find(order.id));
        waitedMs += POLL_MS
      )
        await sleep(world.clock, POLL_MS)
      return (await table.get(order.id)).info
    }
    throw refusal!
  }

  /** Starts the run here, unless a node has started it already. */
  async start(order: RunOrder): Promise<void> {
    const config = this.acceptedConfig()
    const refusal = config ? this.#refusal() : 'it does not have the accepted release'
    if (!config || refusal !== undefined)
      throw new AriesError(
        'ARIES_E_NO_TARGET',
        `${this.#init.node} starts no command now: ${refusal}`,
      )
    if ('schedule' in order) await this.scheduler.runNow(order.schedule, order.id)
    else await this.#startCommand(order.id, order.command, config)
  }

  /** Waits `finishTimeoutMs` for the runs, and then ends them. */
  async finish(isWanted: () => boolean): Promise<void> {
    const { own, finishTime, world } = this.#deps
    const sinceMs = world.clock.nowMs()
    this.#finishing++
    // A run may be about to start.
    if (this.scheduler.records.length > 0)
      await Promise.race([this.scheduler.round(), sleep(world.clock, STORE_MS)])
    while (own.hasRuns && isWanted()) {
      if (world.clock.nowMs() >= finishTime.endOf(sinceMs)) {
        const why = `${this.#init.node} was drained or restarted, and waited no longer (finishTimeoutMs)`
        for (const { id } of own.runs) own.end(id, why)
      }
      await sleep(world.clock, POLL_MS)
    }
    this.#finishing--
  }

  /** Like `finish`, before a planned stop. */
  leave(): Promise<void> {
    this.#isLeaving = true
    return this.finish(() => true)
  }

  /** Records the ends of the runs that `endJobs` ends. */
  async stop(endJobs: () => Promise<void>): Promise<void> {
    await endJobs()
    const stopped = this.scheduler.stop()
    if (this.scheduler.records.length > 0)
      await Promise.race([stopped, sleep(this.#deps.world.clock, STORE_MS)])
  }

  #refusal(): string | undefined {
    return this.#isLeaving ? 'it is stopping' : this.#init.refusal()
  }

  #scheduleOf(name: string): CommandSchedule {
    const all = scheduledCommands(this.acceptedConfig() ?? this.#init.currentConfig())
    const entry = all.get(name)
    if (entry) return entry
    const words = `no schedule "${name.slice(0, 100)}" has a command; those with a command are: ${[...all.keys()].join(', ') || 'none'}`
    throw new AriesError('ARIES_E_BAD_REQUEST', words)
  }

  /** The live nodes within `pin`: the cheapest first, and last those that should get no work. */
  #ranked(pin: string | readonly string[] | undefined): string[] {
    const { placer, membership, world } = this.#deps
    const candidates = placer.candidates()
    const { costs } = choose(candidates, DEMAND, {
      random: world.random,
      sample: candidates.length,
      nMachines: Math.max(2, candidates.length),
      local: this.#init.node,
      excluded: (node) => placer.exclusion(node),
    })
    const alive = costs.flatMap(({ id }) => (membership.member(id)?.state === 'alive' ? id : []))
    const all = [...new Set([...alive, this.#init.node])]
    return pin === undefined ? all : all.filter((id) => listOf(pin).includes(id))
  }

  #scheduled(): Map<string, ScheduledCommand> | undefined {
    const config = this.acceptedConfig()
    if (!config) return undefined
    const commands = Array.from(scheduledCommands(config), ([name, entry]) => {
      const waitMs = (): number | undefined => {
        const rank = this.#ranked(entry.pin ?? nodesOfData(config)).indexOf(this.#init.node)
        return rank === -1 || this.#refusal() ? undefined : TURN_MS * Math.min(rank, CHEAPER_MAX)
      }
      const run = (entered: ScheduledRun) => this.#runScheduled(entered, name, entry, config)
      return [name, { rule: ruleOf(entry), waitMs, run }] as const
    })
    return new Map(commands)
  }

  async #runScheduled(
    { id, incarnation, dueMs }: ScheduledRun,
    name: string,
    { command, env, timeoutMs }: CommandSchedule,
    config: Config,
  ): Promise<RunEnd> {
    const ended = Promise.withResolvers<JobInfo>()
    const due = dueMs === null ? {} : { ARIES_DUE_AT: new Date(dueMs).toISOString() }
    const start = {
      argv: argvOf(command),
      ...placeOf(config, name, { ...env, ...due }),
      timeoutMs,
      printsAs: { config: { name }, isPushed: config.release !== undefined },
      onEnd: ended.resolve,
    }
    if (!(await this.#begin({ id, kind: 'schedule', module: name }, start, incarnation)))
      throw new AriesError('ARIES_E_JOB_REFUSED', `there is a job ${id} already`)
    return endOf(await ended.promise)
  }

  async #startCommand(id: string, spec: CommandSpec, config: Config): Promise<void> {
    const { own, relay, world } = this.#deps
    const { node, isDev, incarnation } = this.#init
    // Whoever may push can run any program anyway.
    if (!isDev && (config.releases === undefined || config.keys.length === 0)) {
      const words = `\`aries run --\` needs a machine that accepts pushes, and that of ${node} does not; set \`releases\` and a cluster key in its configuration, or run a module of \`jobs.folders\``
      throw new AriesError('ARIES_E_RELEASE_REFUSED', words)
    }
    if (own.runs.filter(({ kind }) => kind !== 'schedule').length >= COMMANDS_MAX) {
      const words = `${node} runs ${COMMANDS_MAX} commands of \`aries run --\` already, which is the limit`
      throw limitError('fixed.jobCommands', 'ARIES_E_OVERLOADED', words)
    }
    const { words, input, attached, terminal } = spec
    const [module = '', ...args] = words
    const isLine = args.length === 0 && /[^\w./-]/.test(module)
    // Without the trap, dash exits with 130 after a program that has handled Ctrl-C, such as psql.
    // `env` takes variables before the program, and reports a missing program as a shell does.
    const argv = isLine ? argvOf(`trap exit INT; ${module}`) : ['/usr/bin/env', ...words]
    const launch = { argv, ...placeOf(config, 'run') }
    if (!terminal) {
      await this.#begin(
        { id, kind: 'command', module, args, input, attached },
        launch,
        incarnation(),
      )
      return
    }
    const wrapped = await onTerminal(launch, terminal)
    const hasTerminal = wrapped !== undefined
    const start: RunStart = {
      ...(wrapped ?? launch),
      onShown: async (bytes) => own.consoles.get(id)?.show(bytes),
      onEnd: () => own.consoles.get(id)?.end(),
    }
    const onClosed = (): void => {
      own.consoles.delete(id)
      own.end(id, 'its terminal was lost')
    }
    const job = { id, kind: 'console', module, args, hasTerminal } as const
    if (!(await this.#begin(job, start, incarnation()))) return
    const type = (keys: Uint8Array) => relay.input(id, keys)
    own.consoles.set(id, new Console({ clock: world.clock, type, onClosed }, hasTerminal))
  }

  /** The job is never queued, so nodes of 0.9.0 cannot take it for a module. False: the store has its id already. */
  async #begin(
    job: Pick<JobInfo, 'id' | 'kind' | 'module'> & Partial<JobInfo>,
    start: RunStart,
    incarnation: number,
  ): Promise<boolean> {
    const { table, own, world } = this.#deps
    const { node } = this.#init
    const nowMs = world.clock.wallMs()
    const info: JobInfo = {
      ...newJob(job.id, job.module, nowMs),
      cpu: 0,
      state: 'running',
      node,
      runs: 1,
      startedMs: nowMs,
      ...job,
    }
    let isEntered = false
    await own.whileStarting(job.id, async () => {
      isEntered = await table.change({ version: 0, incarnation: 0 }, info)
      if (!isEntered) return
      // Other nodes may count the run as lost already, and start the next.
      if (this.#init.incarnation() !== incarnation)
        throw new AriesError('ARIES_E_FENCED', `node ${node} has lost its lease in the store`)
      own.beginRun(info, start)
    })
    return isEntered
  }
}

function placeOf(config: Config, name: string, env?: Record<string, string>) {
  const cwd = config.pushedFiles?.root ?? projectFolderOf(config.file)
  return { cwd, env: commandEnvironment(config, { name, cwd, env }) }
}

function endOf({ state, endedMs, exitCode, signal, why, wasStopped }: JobInfo): RunEnd {
  if (state === 'ended' && exitCode === 0 && !wasStopped)
    return { outcome: 'succeeded', endedMs: endedMs! }
  const how = signal ? `it was ended by ${signal}` : `it ended with code ${exitCode}`
  return {
    outcome: state === 'lost' ? 'lost' : 'failed',
    endedMs: endedMs!,
    why: why ?? (wasStopped ? 'it was ended by `aries kill`' : how),
  }
}

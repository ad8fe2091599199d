/** A chaos run of releases: each round changes the release amid faults, lets the cluster heal, and checks it. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { HistoryRow } from '../../../src/admin/release-rows.ts'
import type { Outcome, RunningCommand } from '../../helpers/aries.ts'
import { PATIENT, withDefaults, withHeuristics } from '../../helpers/cluster.ts'
import { canMakeMachines, Machines, SWITCH_ADDRESS, SWITCH_SUBNET } from '../../helpers/machines.ts'
import { freePorts } from '../../helpers/ports.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { writeFiles } from '../../helpers/write-files.ts'
import { Dice } from '../../search/search.ts'
import { Report } from '../report.ts'
import { Clients } from './clients.ts'
import { CHANGES, type Change, FAULTS, PARTITIONS, PLAIN_PUSH, type Scene } from './draws.ts'
import { FRONTS, MEMBERS, Members, NODES, PORT_COUNT } from './members.ts'
import { type Answer, filesOf, type Project, WORKERS } from './project.ts'

/** After the repair of all faults, a command ends within this time, and then the cluster heals within it. */
const HEALING_MS = 120_000
/** On both sides of the limits after which a node takes the lead (5 s), a trial loses a node (10 s) and a push ends (15 s). */
const FAULT_MS = [500, 3_000, 7_000, 12_000, 18_000]
const DELAY_MS_MAX = 1_500
const FIRST: Project = { page: 'first', pageStatus: 200, code: 'first', version: 1 }

interface Options {
  readonly seed: number
  readonly ms: number
  /** Parts of the names of changes and faults, with commas between them. Empty: all. */
  readonly only: string
  /** Of the gossip. */
  readonly preset?: string
  /** For a machine that runs other tests: no member seems dead or sick because it is slow. */
  readonly isPatient?: boolean
  /** The logs stay even if nothing was found. */
  readonly keep?: boolean
  readonly progress: (line: string) => void
  readonly signal?: AbortSignal
}

type Rig = Pick<Scene, 'members' | 'postgres' | 'machines'> & { readonly dir: string }

export interface ReleaseChaosResult {
  readonly seed: number
  readonly rounds: number
  readonly acknowledged: number
  /** How often `aries releases` has shown each outcome, such as `push undone`. */
  readonly outcomes: Readonly<Record<string, number>>
  readonly recoveriesMs: readonly number[]
  readonly violations: readonly string[]
}

/** Runs at least one round, and ends at the first round with a violation. */
export async function releaseChaos(options: Options): Promise<ReleaseChaosResult> {
  const { signal, progress } = options
  const machines = canMakeMachines() ? await Machines.start(MEMBERS.length) : undefined
  const postgres = await startPostgres(
    machines && { at: { host: SWITCH_ADDRESS, from: SWITCH_SUBNET } },
  )
  const dir = realpathSync(mkdtempSync(join(tmpdir(), 'aries-chaos-')))
  const ports = await freePorts(PORT_COUNT)
  const members = new Members({ dir, store: postgres.url, ports, machines })
  const run = new Run({ dir, members, postgres, machines }, options)
  try {
    await Promise.race([run.all(), ...(signal ? [once(signal, 'abort')] : [])])
    return run.result
  } finally {
    await run.stop()
    await postgres.stop()
    await machines?.stop()
    execFileSync('chmod', ['-R', 'u+w', dir])
    if (options.keep || run.result.violations.length > 0) progress(`the logs are kept in ${dir}`)
    else rmSync(dir, { recursive: true, force: true })
  }
}

class Run {
  readonly #rig: Rig
  readonly #options: Options
  readonly #report: Report
  readonly #clients: Clients
  /** With the project of each push. */
  readonly #commands = new Map<RunningCommand, Project | undefined>()
  /** The newest first, as of the last check. */
  #history: readonly HistoryRow[] = []
  #current = FIRST
  /** The highest so far. A later push keeps it, as the command advises after a stopped migration. */
  #version = FIRST.version
  #rounds = 0

  constructor(rig: Rig, options: Options) {
    this.#rig = rig
    this.#options = options
    this.#report = new Report(options.progress)
    const fronts = FRONTS.map((id) => rig.members.webOf(id))
    this.#clients = new Clients(fronts, this.#report)
  }

  get result(): ReleaseChaosResult {
    const { operations, recoveriesMs, violations } = this.#report
    const outcomes: Record<string, number> = {}
    for (const name of this.#history.map(({ kind, outcome }) => `${kind} ${outcome}`).sort())
      outcomes[name] = (outcomes[name] ?? 0) + 1
    const { length } = operations.filter((op) => op.kind === 'write' && op.outcome === 'ok')
    const { seed } = this.#options
    return { seed, rounds: this.#rounds, acknowledged: length, outcomes, recoveriesMs, violations }
  }

  async all(): Promise<void> {
    const { members } = this.#rig
    try {
      for (const id of MEMBERS) members.start(id)
      const respond = () => Promise.all(MEMBERS.map((id) => members.stateOf(id))).then(Boolean)
      await until('the members wait for a release', respond, HEALING_MS)
      await this.#pushCalmly('the first push')
      const endMs = performance.now() + this.#options.ms
      do await this.#round(new Dice(1_000 * this.#options.seed + ++this.#rounds))
      while (performance.now() < endMs)
      await this.#pushCalmly('a further push')
    } catch (error) {
      // The end of the run kills the commands.
      if (this.#options.signal?.aborted) return
      const { message, cause } = error as Error
      this.#report.violation(cause instanceof Error ? `${message}: ${cause.message}` : message)
    }
  }

  async stop(): Promise<void> {
    for (const command of this.#commands.keys()) command.kill('SIGKILL')
    await Promise.all([this.#rig.members.close(), this.#clients.stop()])
  }

  async #pushCalmly(name: string): Promise<void> {
    this.#report.event(name)
    const { code, stdout, stderr } = await this.#end(this.#begin(PLAIN_PUSH, FRONTS[0]!))
    if (code !== 0) throw new Error(`${name} has failed: ${stdout}${stderr}`)
    await this.#check(this.#commands.size - 1)
  }

  /** The draws do not depend on what happens, so a seed repeats them. */
  async #round(dice: Dice): Promise<void> {
    const rig = this.#rig
    const earlier = this.#commands.size
    const change = dice.pick(this.#wanted(CHANGES))
    const faults = this.#wanted([...FAULTS, ...(rig.machines ? PARTITIONS : [])])
    const moment = dice.pick(change.moments)
    this.#report.event(`round ${this.#rounds}: ${change.name}, with faults after "${moment}"`)
    const command = this.#begin(change, dice.pick(MEMBERS))
    this.#clients.start(change.isBad && this.#commands.get(command)!.page)
    const hasEnded = endOf(command)
    await until(moment, () => hasEnded() || command.stderr().includes(moment), HEALING_MS)
    // A second fault meets the cluster while it recovers from the first.
    for (let left = dice.pick([1, 1, 2]); left > 0; left--) {
      const { name, victims, strike, repair } = dice.pick(faults)
      const drawn = dice.pick(victims === 'leader' ? NODES : (victims ?? MEMBERS))
      const faultMs = dice.pick(FAULT_MS)
      await sleep(dice.below(DELAY_MS_MAX))
      const victim = (victims === 'leader' && (await this.#leader())) || drawn
      const begin = (other: Change): void => void this.#begin(other, drawn)
      const scene = { ...rig, command, begin, victim }
      await strike(scene)
      this.#report.event(
        `  ${name}${victims ? ` (${victim})` : ''}${repair ? ` for ${faultMs} ms` : ''}`,
      )
      if (repair) await sleep(faultMs).then(() => repair(scene))
    }
    await this.#check(earlier)
  }

  /** `only` narrows the changes or the faults, whichever it names. */
  #wanted<T extends { readonly name: string }>(all: readonly T[]): readonly T[] {
    const texts = this.#options.only.split(',')
    const named = all.filter(({ name }) => texts.some((text) => name.includes(text)))
    return named.length > 0 ? named : all
  }

  async #leader(): Promise<string | undefined> {
    const ask = (id: string) => this.#rig.members.ask(id, (client) => client.call('trials'))
    const trials = await Promise.any(FRONTS.map(ask)).catch(() => [])
    return trials.find(({ isOver }) => !isOver)?.leader
  }

  #begin({ args, brings, isBad }: Change, entry: string): RunningCommand {
    const { dir, members } = this.#rig
    const { isPatient, preset } = this.#options
    const page = `push-${this.#commands.size}`
    if (brings === 'version') this.#version++
    const project = brings && {
      ...(brings === 'configuration' ? this.#current : { code: page, version: this.#version }),
      page,
      pageStatus: isBad && brings === 'configuration' ? 500 : 200,
    }
    const settings = withDefaults(isPatient ? { ...PATIENT, host: { leaseMs: 10_000 } } : {}, {
      ...withHeuristics(isPatient ? 'none' : 'all'),
      ...(preset && { gossip: { preset } }),
      store: `\${STORE}`,
      listeners: [{ http: `\${WEB}` }],
      front: { shards: 1 },
      host: { spare: false, ...(isPatient && { requestTimeoutMs: HEALING_MS }) },
      pool: { threads: 1 },
    })
    const folder = project && writeFiles(join(dir, page), filesOf(project, settings))
    const command = members.command(entry, args, folder)
    const log = join(dir, `command-${this.#commands.size}.txt`)
    void command.ended.then(({ stdout, stderr }) => writeFileSync(log, stderr + stdout))
    this.#commands.set(command, project)
    return command
  }

  async #end(command: RunningCommand): Promise<Outcome> {
    await until('the command ends', endOf(command), HEALING_MS)
    return command.ended
  }

  /** Throws what is wrong. `earlier`: the number of commands before this round. */
  async #check(earlier: number): Promise<void> {
    const { members } = this.#rig
    const commands = [...this.#commands.keys()].slice(earlier)
    const outcomes = await Promise.all(commands.map((command) => this.#end(command)))
    const beganMs = performance.now()
    await until('all members have settled on one ledger', () => this.#haveSettled(), HEALING_MS)
    const { stdout } = await this.#end(members.command(FRONTS[0]!, ['releases', '--json']))
    const history = JSON.parse(stdout) as HistoryRow[]
    const added = history.filter(({ atMs }) => atMs > (this.#history[0]?.atMs ?? 0))
    const current = history.find(({ isCurrent }) => isCurrent)!.release
    const before = this.#history.find(({ isCurrent }) => isCurrent)
    this.#history = history
    for (const outcome of outcomes) this.#checkClaim(outcome, added)
    const due = (added.find(({ outcome }) => outcome === 'accepted') ?? before)?.release
    if (current !== due) throw new Error(`the current release is ${current} instead of ${due}`)
    this.#current = this.#projectOf(current)
    await until(`all serve ${this.#current.page}`, () => this.#serve(), HEALING_MS)
    this.#report.recovered(performance.now() - beganMs)
    await this.#clients.stop()
    // Each node has to have code for each state. The moves also spread the workers for the next round.
    await until('the workers move to other nodes', () => this.#spread(), HEALING_MS)
    await until(`all serve ${this.#current.page} after moves`, () => this.#serve(), HEALING_MS)
    await this.#clients.checkWrites()
  }

  /** A command that was killed or replaced, or that has lost the store, claims nothing. */
  #checkClaim({ code, stdout, stderr }: Outcome, added: readonly HistoryRow[]): void {
    const claim = /release \w{16} is (accepted|refused|undone|stopped)/.exec(stdout + stderr)?.[1]
    const row = added.find(({ release }) => release === releaseIn(stderr))
    const shown = row?.outcome ?? 'nothing'
    this.#report.tell(
      `  exit ${code}: the command says ${claim ?? 'nothing'}, and the ledger ${shown}`,
    )
    const isWrong =
      claim === undefined
        ? code === 0
        : (claim === 'accepted') !== (shown === 'accepted') ||
          (claim === 'stopped') !== (shown === 'stopped')
    if (isWrong) throw new Error(`the ledger says ${shown}, but the command:\n${stderr}${stdout}`)
  }

  #projectOf(release: string): Project {
    const pushes = [...this.#commands].filter(([, project]) => project)
    return pushes.find(([command]) => releaseIn(command.stderr()) === release)![1]!
  }

  async #haveSettled(): Promise<true> {
    const states = await Promise.all(MEMBERS.map((id) => this.#rig.members.stateOf(id)))
    const version = Math.max(...states.map(({ ledger }) => ledger.version))
    for (const { id, ledger, tokens, isSettled, isReady, trouble, members } of states) {
      const away = members.filter(({ isAway }) => isAway).length
      const facts = { behind: version - ledger.version, commands: tokens.length, away, trouble }
      if (!isSettled || !isReady || Object.values(facts).some(Boolean))
        throw new Error(`${id}: ${JSON.stringify({ isSettled, isReady, ...facts })}`)
    }
    return true
  }

  /** Asks each front, each worker, and the task on each node. */
  async #serve(): Promise<true> {
    const { page, code, version } = this.#current
    const keptCodes = this.#history
      .filter(({ outcome }) => outcome === 'stopped')
      .map(({ release }) => this.#projectOf(release))
      .filter((stopped) => stopped.version > version)
      .map((stopped) => stopped.code)
    const paths = ['page', 'static/code.json', ...WORKERS, ...WORKERS.map(() => 'task')]
    const idle = new Set(NODES)
    const ask = async (path: string, front: number): Promise<void> => {
      const { status, text } = await this.#clients.send(front, path)
      const answer = status === 200 && text.startsWith('{') && (JSON.parse(text) as Answer)
      const codes = path.startsWith('desk/') ? [code, ...keptCodes] : [code]
      if (path === 'page' ? text !== page : !(answer && codes.includes(answer.code)))
        throw new Error(`${FRONTS[front]} answers /${path} with ${status} ${text}`)
      if (answer && path === 'task') idle.delete(answer.node)
    }
    await Promise.all(FRONTS.flatMap((_, front) => paths.map((path) => ask(path, front))))
    if (idle.size > 0) throw new Error(`no task has run on ${[...idle].join(', ')}`)
    return true
  }

  async #spread(): Promise<true> {
    await this.#rig.members.ask(FRONTS[0]!, async (client) => {
      for (const [i, worker] of WORKERS.entries()) {
        const [name, key] = worker.split('/') as [string, string]
        const to = NODES[(i + this.#rounds) % NODES.length]!
        await client.call('move', { class: name, key, to })
      }
    })
    return true
  }
}

/** Returns a function that tells whether the command has ended. */
function endOf(command: RunningCommand): () => boolean {
  let hasEnded = false
  void command.ended.then(() => {
    hasEnded = true
  })
  return () => hasEnded
}

/** A command names its release before it changes anything. */
function releaseIn(stderr: string): string | undefined {
  return /^(?:back to )?release (\w{16})/m.exec(stderr)?.[1]
}

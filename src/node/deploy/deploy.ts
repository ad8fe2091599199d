/** The state of a node's code: the rollout that is under way, what the node announces, and what `aries status` says. */
import { formatWorkerId } from '../../base/identity.ts'
import type { Release, TrialPool } from '../../gossip/types.ts'
import type { Member } from '../../member/member.ts'
import { DEPLOYING } from '../../wire/rpc.ts'
import type { ClassEvidence } from '../../wire/slow-turns.ts'
import type { HostProcess } from '../processes/host-process.ts'
import { Rollout, type RolloutDeps, type RolloutInit } from './rollout.ts'
import { RunningCode } from './running-code.ts'

const NAMED_MAX = 5

interface DeployDeps extends Omit<RolloutDeps, 'code'> {
  readonly member: Pick<Member, 'announce' | 'gossip'>
}

export class Deploy {
  readonly #deps: DeployDeps & RolloutDeps
  readonly #init: RolloutInit
  #rollout: Rollout | undefined
  /** See `Release.deployed`. */
  #deployed: number | undefined

  constructor(deps: DeployDeps, init: RolloutInit) {
    this.#deps = { ...deps, code: new RunningCode(deps, init.config) }
    this.#init = init
  }

  /** The note for `aries status` while a deploy runs. */
  get note(): string | undefined {
    if (!this.#rollout) return undefined
    const { note, moves } = this.#rollout
    if (note) return `${DEPLOYING}, ${note}`
    const { current } = this.#deps.hosts
    const left = current ? moves.old(current.generation).length : 0
    return left === 0 ? DEPLOYING : `${DEPLOYING}; ${left} workers still run the old code`
  }

  get warnings(): string[] {
    if (this.running) return []
    const { code, failedTurns } = this.#deps
    const all = [this.#strandedWarning() ?? code.warning, ...failedTurns.warnings]
    return all.filter((warning) => warning !== undefined)
  }

  /** The hosts with code that the node has not accepted. */
  get stranded(): HostProcess[] {
    const { hosts } = this.#deps
    return hosts.serving.filter(
      ({ generation, retiring }) => generation > hosts.generation && !retiring,
    )
  }

  #strandedWarning(): string | undefined {
    const { stranded } = this
    const count = stranded.reduce((sum, { stats }) => sum + stats.awake + stats.asleep, 0)
    if (count === 0) return undefined
    const names: string[] = []
    for (const { workers } of stranded) {
      for (const worker of workers.all()) {
        if (names.length === NAMED_MAX) break
        names.push(formatWorkerId(worker))
      }
    }
    const more = count > names.length ? ` and ${count - names.length} more` : ''
    const command = this.#init.config().release === undefined ? 'deploy' : 'push'
    return `a deploy has stopped, and left ${names.join(', ')}${more} with its code, while the node otherwise runs the old code: fix the new code, keep its \`version\`, and run \`aries ${command}\``
  }

  get running(): boolean {
    return this.#rollout !== undefined
  }

  /** Names of the workers that must not be released during this deploy. */
  get held(): Iterable<string> {
    return this.#rollout?.held ?? []
  }

  get hasDeployed(): boolean {
    return this.#deployed !== undefined
  }

  /** Keeps the fingerprint that the node announces up to date. Cheap to call often. */
  async round(): Promise<void> {
    if (this.running) return
    await this.#deps.code.round(this.#deps.hosts.generation)
    if (!this.running) this.#announce()
  }

  /** What the last rollback or undo has found, for the other nodes. */
  get evidence(): readonly ClassEvidence[] {
    return this.#deps.slowTurns.told(this.#deps.world.clock.nowMs())
  }

  announceRun(trialPool: TrialPool | undefined): void {
    this.#announce({ deploying: 'workers', trialPool })
  }

  /** Gives the work of a run its rollout, which has at least this generation. */
  async withRollout<T>(generation: number, work: (rollout: Rollout) => Promise<T>): Promise<T> {
    const rollout = new Rollout(this.#deps, this.#init, generation)
    this.#rollout = rollout
    this.#announce({ deploying: 'workers' })
    try {
      return await work(rollout)
    } finally {
      rollout.end()
      this.#deployed = rollout.generation % 2 ** 32
      this.#rollout = undefined
      this.#announce()
    }
  }

  #announce(state: Pick<Release, 'deploying' | 'trialPool'> = {}): void {
    const { member, code } = this.#deps
    member.announce({ code: code.fingerprint, deployed: this.#deployed, ...state })
  }
}

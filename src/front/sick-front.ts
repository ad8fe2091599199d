/** A front's part in finding out that it is sick: see docs/internals/sick-members.md. */
import { availableParallelism } from 'node:os'
import { Cgroup } from '../base/cgroup.ts'
import type { Patient, SickWatch } from '../member/sick-watch.ts'
import type { Condition } from '../sickness/checkup.ts'
import { USABLE_SHARE } from '../sickness/room.ts'
import type { VirtualAddresses } from './addresses/virtual-addresses.ts'
import type { Front } from './front.ts'

interface SickFrontDeps {
  readonly watch: SickWatch
  readonly front: Pick<Front, 'shards' | 'isWarmingUp'>
  readonly addresses: () => VirtualAddresses | undefined
}

export class SickFront implements Patient {
  readonly #deps: SickFrontDeps
  readonly #quotaCores = new Cgroup().cpu?.cores
  #cpuUsage = process.cpuUsage()
  #measuredMs = performance.now()

  constructor(deps: SickFrontDeps) {
    this.#deps = deps
  }

  condition(): Omit<Condition, 'release'> {
    const { front } = this.#deps
    const addresses = this.#deps.addresses()
    const cores = this.#cores()
    const usable = USABLE_SHARE * Math.min(front.shards().ports.length, availableParallelism())
    return {
      isExcused: front.isWarmingUp,
      mustStay: addresses ? undefined : 'it shares no virtual IP',
      isDrained: addresses?.isDrained === true,
      movable: addresses?.movableCount ?? 0,
      coresMax: this.#quotaCores,
      work: { cores, bytes: 0 },
      spare: { cores: Math.max(0, Math.round(100 * (usable - cores)) / 100), bytes: 0 },
    }
  }

  onRound(givesUp: boolean): void {
    const { sickness, starved } = this.#deps.watch.checkup
    this.#deps.addresses()?.setSickness({ sickness, givesUp, starved })
  }

  /** In use since the last call. */
  #cores(): number {
    const { user, system } = process.cpuUsage(this.#cpuUsage)
    const elapsedMs = Math.max(1, performance.now() - this.#measuredMs)
    this.#cpuUsage = process.cpuUsage()
    this.#measuredMs = performance.now()
    return (user + system) / 1_000 / elapsedMs
  }
}

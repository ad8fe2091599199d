/**
 * Finds out whether this front is cut off from its upstreams and nodes. Health checks cannot tell: they are optional, take
 * long, and also fail for a server that is merely broken.
 */
import { networkInterfaces } from 'node:os'
import { type Address, isLoopback } from '../../base/address.ts'
import { realWorld, sample } from '../../base/world.ts'
import { isMachineUp } from '../../net/machine-probe.ts'
import { type Interfaces, interfaceFor, interfaceWith } from './system/interfaces.ts'

const PROBE_MS = 1_000
const PROBED_MAX = 4
const FAILED_ROUNDS_MIN = 2

export class BackendReach {
  readonly #backends: () => readonly Address[]
  /** For each backend on another machine, the interface that was last in its network. */
  #ways = new Map<string, string | undefined>()
  /** Backends on this machine. The system does not list the addresses of an interface that has no carrier. */
  readonly #ownHosts = new Set<string>()
  #lostInterface: string | undefined
  #remote: readonly Address[] = []
  #known = ''
  #interfaceCount = 0
  #wasAlone = false
  #isProbing = false
  #failedRounds = 0

  constructor(backends: () => readonly Address[]) {
    this.#backends = backends
  }

  /** Why this front is cut off, if it is. */
  get whyCutOff(): string | undefined {
    if (this.#lostInterface) return `${this.#lostInterface} is down or has no carrier`
    const isSilent = this.#failedRounds >= FAILED_ROUNDS_MIN
    return isSilent
      ? 'it cannot reach the machine of any upstream or node; check its network'
      : undefined
  }

  /**
   * Call it several times a second. `isAlone`: no other front responds by TCP. Backends are probed only when that begins
   * or an interface goes, and until one responds.
   */
  check(isAlone: boolean): void {
    const countBefore = this.#interfaceCount
    try {
      this.#findWays(networkInterfaces())
    } catch {
      // No file descriptor is free.
    }
    const hasCause = (isAlone && !this.#wasAlone) || this.#interfaceCount < countBefore
    this.#wasAlone = isAlone
    if (!this.#isProbing && (hasCause || this.#failedRounds > 0)) void this.#probe()
  }

  #findWays(all: Interfaces): void {
    const backends = this.#backends()
    const known = JSON.stringify([all, backends])
    if (known === this.#known) return
    this.#known = known
    // Containers come and go with interfaces that have only a link-local address.
    this.#interfaceCount = Object.values(all).filter((own) =>
      own!.some(({ scopeid }) => !scopeid),
    ).length
    this.#remote = backends.filter(({ host }) => !this.#isOwn(host, all))
    const ways = this.#remote.map(
      ({ host }) => [host, interfaceFor(host, all) ?? this.#ways.get(host)] as const,
    )
    this.#ways = new Map(ways)
    this.#lostInterface = [...this.#ways.values()].find((name) => name && !all[name])
  }

  #isOwn(host: string, all: Interfaces): boolean {
    if (interfaceWith(host, all) !== undefined) this.#ownHosts.add(host)
    return isLoopback(host) || this.#ownHosts.has(host)
  }

  async #probe(): Promise<void> {
    this.#isProbing = true
    const results = await Promise.all(
      sample(realWorld.random, this.#remote, PROBED_MAX).map((each) => isMachineUp(each, PROBE_MS)),
    )
    const hasFailed = results.length > 0 && !results.includes(true)
    this.#failedRounds = hasFailed ? this.#failedRounds + 1 : 0
    this.#isProbing = false
  }
}

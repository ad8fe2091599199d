/** Counts how often the handler of each event has begun. The store does not show that: it has no undone turns. */
import { currentProcess, type VirtualProcess } from '../runtime/process.ts'
import type { Checks } from './checks.ts'
import type { VirtualStore } from './store.ts'

interface Run {
  readonly host: VirtualProcess | undefined
  /** See `VirtualStore.outage`. */
  readonly outage: number | undefined
}

export class Runs {
  /** How many handlers of each kind have begun. */
  readonly counts: Record<string, number> = {}
  readonly #checks: Checks
  readonly #store: VirtualStore
  /** Nothing fails but the store. */
  readonly #isQuiet: boolean
  readonly #runs = new Map<string, Run[]>()

  constructor(checks: Checks, store: VirtualStore, isQuiet: boolean) {
    this.#checks = checks
    this.#store = store
    this.#isQuiet = isQuiet
  }

  readonly note = (kind: string, id: string | number): void => {
    const { outage, outages } = this.#store
    const event = `${kind} ${id}`
    const host = currentProcess()
    const runs = [...(this.#runs.get(event) ?? []), { host, outage }]
    this.#runs.set(event, runs)
    this.counts[`${kind} runs`] = (this.counts[`${kind} runs`] ?? 0) + 1
    const inOutage = runs.filter((run) => run.host === host && run.outage === outage).length
    // Another fault may repeat an event before the host has noticed the outage.
    if (outage !== undefined && inOutage > (this.#isQuiet ? 1 : 2)) {
      this.#checks.fail('I17', `${event} ran ${inOutage} times while the store was away`)
    } else if (this.#isQuiet && runs.length > 1 + outages) {
      this.#checks.fail('I17', `${event} ran ${runs.length} times, with ${outages} outages`)
    }
  }

  has(kind: string, id: string | number): boolean {
    return this.#runs.has(`${kind} ${id}`)
  }
}

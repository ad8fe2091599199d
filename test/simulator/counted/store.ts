/** The notes and leases of a store, and the way of one process to it. */
import type { Clock, Random } from '../../../src/base/world.ts'
import type { NodeRecord, Store } from '../../../src/store/store.ts'
import type { VirtualProcess } from '../runtime/process.ts'

type Row = Pick<NodeRecord, 'id' | 'incarnation' | 'status' | 'leaseUntilMs'>

export class SimStore {
  /** The machines that do not reach the store. */
  readonly cutOff = new Set<string>()
  isDown = false
  /** The part of the calls that are seconds late, or lose their answer. */
  trouble = 0
  /** The store stands still for so long in every five seconds. */
  stallMs = 0
  readonly #clock: Clock
  readonly #random: Random
  readonly #notes = new Map<string, string>()
  readonly #rows = new Map<string, Row>()

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#random = random
  }

  end(id: string, status: 'evicted' | 'left'): void {
    const row = this.#rows.get(id)
    if (row?.status === 'active') this.#rows.set(id, { ...row, status })
  }

  clientOf(process: VirtualProcess): Store {
    const nowMs = (): number => this.#clock.nowMs()
    const call = <T>(work: () => T): Promise<T> => this.#call(process, work)
    const lease = (id: string, incarnation: number, leaseMs: number): void =>
      void this.#rows.set(id, {
        id,
        incarnation,
        status: 'active',
        leaseUntilMs: nowMs() + leaseMs,
      })
    const client: Partial<Store> = {
      notes: () => call(() => new Map(this.#notes)),
      note: (name, text, before) =>
        call(() => this.#notes.get(name) === before && Boolean(this.#notes.set(name, text))),
      nodes: () =>
        call(() =>
          Array.from(this.#rows.values(), (row) => {
            return { ...row, leaseLeftMs: row.leaseUntilMs - nowMs(), isRevoked: false }
          }),
        ),
      register: (id, leaseMs) =>
        call(() => {
          const incarnation = (this.#rows.get(id)?.incarnation ?? 0) + 1
          lease(id, incarnation, leaseMs)
          return incarnation
        }),
      renew: (id, incarnation, leaseMs) =>
        call(() => {
          const row = this.#rows.get(id)!
          const holds = row.incarnation === incarnation && row.status === 'active'
          if (holds) lease(id, incarnation, leaseMs)
          return holds
        }),
      leave: (id) => call(() => this.end(id, 'left')),
      watch: () => () => {},
    }
    return client as Store
  }

  #call<T>(process: VirtualProcess, work: () => T): Promise<T> {
    const [clock, random] = [this.#clock, this.#random]
    const happens = (): boolean => random.next() < this.trouble
    const delayMs = (): number => (happens() ? 9_000 : 10) * random.next()
    const isAway = (): boolean => this.isDown || this.cutOff.has(process.machine)
    return new Promise((resolve, reject) => {
      const fail = (): void => process.run(() => reject(new Error('the store does not answer')))
      // A write may still arrive after its caller has given up.
      if (happens()) clock.after(0, fail)
      const stalledMs = Math.max(0, this.stallMs - (clock.nowMs() % 5_000))
      clock.after(stalledMs + delayMs(), () => {
        if (isAway()) return fail()
        const result = work()
        clock.after(delayMs(), () => (isAway() ? fail() : process.run(() => resolve(result))))
      })
    })
  }
}

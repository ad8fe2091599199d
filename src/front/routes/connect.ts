import { parseAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import type { RequestHead } from '../../route/request.ts'
import { countAnswer } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { AttemptFailure, AttemptOutcome, Picker, Plan } from '../plan/plan.ts'
import type { Target } from '../plan/target.ts'

/** The destinations that clients may reach by CONNECT (RFC 9110 §9.3.6). None by default. */
export class ConnectRules {
  readonly #exact: ReadonlySet<string>
  /** `.example.com:443` */
  readonly #below: readonly string[]

  constructor(places: readonly string[]) {
    const small = places.map((place) => place.toLowerCase())
    this.#exact = new Set(small.filter((place) => !place.startsWith('*.')))
    this.#below = small.filter((place) => place.startsWith('*.')).map((place) => place.slice(1))
  }

  /** Returns the plan for a CONNECT request. Throws the `AriesError` to respond with. */
  plan({ target }: RequestHead): Extract<Plan, { kind: 'forward' }> {
    const place = target.toLowerCase()
    const isAllowed =
      this.#exact.has(place) ||
      this.#below.some((end) => place.length > end.length && place.endsWith(end))
    const address = parseAddress(place)
    if (!isAllowed || address === undefined) {
      const where = `front.connectTo does not allow ${target}`
      throw new AriesError('ARIES_E_CONNECT_REFUSED', where)
    }
    const to = { id: `tcp://${place}`, poolKey: `connect ${place}`, ...address }
    return { kind: 'forward', picker: new OnlyPicker(to) }
  }
}

/** Picker with a single target. Several requests can use it. */
export class OnlyPicker implements Picker {
  readonly #target: Target
  readonly #stats: ShardStats | undefined

  /** `stats`: where responses are counted. */
  constructor(target: Target, stats?: ShardStats) {
    this.#target = target
    this.#stats = stats
  }

  pick(failure?: AttemptFailure): Target {
    if (failure) throw failure.error
    return this.#target
  }

  answered({ status }: AttemptOutcome): void {
    if (this.#stats !== undefined) countAnswer(this.#stats, 'none', status)
  }

  done(): void {}
}

/** The customers of the product, and what its database shows of its work. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import { administer } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'

/** The lines that one copy of the clock has written in a row. */
export interface Turn {
  readonly copy: string
  readonly token: number
  readonly version: string
  readonly firstMs: number
}

export class Records {
  /** Where customers order. */
  site: string
  readonly #url: string
  readonly #confirmed: number[] = []
  #failures: string[] = []
  #isOver = false

  /** Begins to order. `url`: that of the database. */
  constructor(url: string, site: string) {
    this.#url = url
    this.site = site
    void this.#order()
  }

  stop(): void {
    this.#isOver = true
  }

  /** The orders that have failed since the last call. */
  takeFailures(): string[] {
    const failures = this.#failures
    this.#failures = []
    return failures
  }

  rows<Row>(query: string): Promise<Row[]> {
    return administer({ url: this.#url }, query)
  }

  /** By the time of writing. The kernel of a test machine outlives its power cut, and delivers the last line when the cable is back. */
  turns(): Promise<Turn[]> {
    return this.rows(
      `SELECT copy, token::float8, version, at_ms AS "firstMs"
        FROM (SELECT *, lag(copy) OVER (ORDER BY at_ms) AS last FROM ticks) AS ticks
        WHERE copy IS DISTINCT FROM last ORDER BY at_ms`,
    )
  }

  /** Waits until a further order and all before it have their mail. Fails if clocks have interleaved, or a report was made twice. */
  async mustBeInOrder(t: Test): Promise<void> {
    const { length } = this.#confirmed
    await until('a further order is confirmed', () => this.#confirmed.length > length)
    const orders = new Set(this.#confirmed)
    await until(`${orders.size} orders have their mail`, async () => {
      const mails = await this.rows<{ id: number }>('SELECT order_id AS id FROM mails')
      return orders.isSubsetOf(new Set(mails.map(({ id }) => id)))
    })
    const turns = await this.turns()
    const late = turns.filter(({ token }, i) => !(token > (turns[i - 1]?.token ?? 0)))
    t.same(late, [], `${orders.size} orders have their mail, and ${turns.length} clocks took turns`)
    const twice = await this.rows('SELECT due FROM reports GROUP BY due HAVING count(*) > 1')
    t.same(twice, [], 'no report was made twice')
  }

  async #order(): Promise<void> {
    for (; !this.#isOver; await sleep(100)) {
      try {
        const signal = AbortSignal.timeout(20_000)
        const response = await fetch(`${this.site}/orders`, { method: 'POST', signal })
        const text = await response.text()
        if (response.ok) this.#confirmed.push(JSON.parse(text).id)
        else this.#failures.push(`${response.status} ${text}`)
      } catch (error) {
        this.#failures.push(String(error))
      }
    }
  }
}

import { Worker } from 'aries'

interface Order {
  readonly who: string
  readonly cents: number
}

/** A shop with a database: `POST {"who": "ann", "cents": 500}` places an order, `GET` shows the best customers. */
export default class Shop extends Worker {
  static override readonly schema = [
    `CREATE TABLE orders(id INTEGER PRIMARY KEY, who TEXT NOT NULL, cents INTEGER NOT NULL);
     CREATE INDEX orders_by_customer ON orders(who, cents)`,
  ]

  override async fetch(request: Request): Promise<Response> {
    if (request.method !== 'POST') return Response.json(this.best())
    const order: unknown = await request.json().catch(() => undefined)
    if (!isOrder(order)) return Response.json({ error: 'who or cents is missing' }, { status: 400 })
    return Response.json(this.order(order), { status: 201 })
  }

  order({ who, cents }: Order): { id: number } {
    const [placed] = this.sql<{ id: number }>`
      INSERT INTO orders(who, cents) VALUES (${who}, ${cents}) RETURNING id`
    return placed!
  }

  best(): Order[] {
    return this.sql<Order>`
      SELECT who, sum(cents) AS cents FROM orders GROUP BY who ORDER BY cents DESC LIMIT 10`
  }
}

function isOrder(value: unknown): value is Order {
  const { who, cents } = (value ?? {}) as Partial<Order>
  return typeof who === 'string' && Number.isSafeInteger(cents)
}

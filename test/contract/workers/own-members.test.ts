import type { WorkerClass } from 'aries'
import { Worker } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'

t.test('members called `sql` and `schema` stay those of the author', async (t) => {
  class Field extends Worker {
    static override readonly schema = ['id', 'name']
    // @ts-expect-error a type of its own
    override readonly sql = 'SELECT'
    override fetch(): Response {
      return new Response(String(this.sql))
    }
  }
  class Method extends Worker {
    // @ts-expect-error a type of its own
    override sql(word: string): string {
      return `own ${word}`
    }
    override fetch(): Response {
      return new Response(this.sql('method') as unknown as string)
    }
  }
  const classes = { field: Field, method: Method } as object as Record<string, WorkerClass>
  const workers = new TestWorkers(classes)
  t.equal(await (await workers.get('field', 'a').fetch('/')).text(), 'SELECT')
  t.equal(await (await workers.get('method', 'a').fetch('/')).text(), 'own method')
})

t.test('`sql` in a class without a schema explains how to get one', async (t) => {
  class Plain extends Worker {
    override fetch(): Response {
      return Response.json(this.sql`SELECT 1`)
    }
  }
  const plain = new TestWorkers({ plain: Plain }).get('plain', 'a')
  await t.rejects(plain.fetch('/'), /`sql` needs a `static schema`: a list of statements/)
})

t.test('so do `sqlFunctions`, `interleaving` and `blockConcurrencyWhile`', async (t) => {
  for (const own of [['count'], 'count', null, { count: 'all' }]) {
    class Room extends Worker {
      static override readonly schema = ['CREATE TABLE seats(n)']
      static override readonly sqlFunctions = own
      static readonly interleaving = 'none'
      override fetch(): Response {
        return Response.json(this.sql`SELECT count(*) n FROM seats`)
      }
      override blockConcurrencyWhile(seats: number, more: number): number {
        return seats + more
      }
    }
    const room = new TestWorkers({ room: Room }).get('room', 'a')
    t.same(await (await room.fetch('/')).json(), [{ n: 0 }])
    t.equal(await room.call.blockConcurrencyWhile(1, 2), 3)
  }
})

t.test('`blockConcurrencyWhile` has the type of its work', async (t) => {
  class Plain extends Worker {
    override async fetch(): Promise<Response> {
      const text = await this.blockConcurrencyWhile(async () => 'text')
      // @ts-expect-error it is a string
      text satisfies number
      // @ts-expect-error it needs work
      void (() => this.blockConcurrencyWhile(1))
      return new Response(await this.blockConcurrencyWhile<string>(async () => text))
    }
  }
  const plain = new TestWorkers({ plain: Plain }).get('plain', 'a')
  t.equal(await (await plain.fetch('/')).text(), 'text')
})

import { Worker } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'

t.test('`sql` in a class without a schema explains how to get one', async (t) => {
  class Plain extends Worker {
    override fetch(): Response {
      return Response.json(this.sql`SELECT 1`)
    }
  }
  const plain = new TestWorkers({ plain: Plain }).get('plain', 'a')
  await t.rejects(plain.fetch('/'), /`sql` needs a `static schema`: a list of statements/)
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

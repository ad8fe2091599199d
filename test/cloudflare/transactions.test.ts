/** Transactions of a Durable Object, and `blockConcurrencyWhile`. */
import t from 'tap'
import { crypto, DurableObject, scheduler } from '../../src/cloudflare/index.ts'
import type { DurableObjectState } from '../../src/cloudflare/object-state.ts'
import { projectHere } from './here.ts'
import { inObject, move } from './in-object.ts'

const sleep = scheduler.wait

const valuesOf = (name: string): Promise<unknown> => {
  return inObject(name, async ({ storage }) => Object.fromEntries(await storage.list()))
}

t.test('transactionSync leaves all or nothing', async (t) => {
  await inObject('sync', async ({ storage }) => {
    const { sql, kv } = storage
    sql.exec('CREATE TABLE n (i)')
    kv.put('a', 1)
    const fail = (): void => {
      kv.put('a', 2)
      kv.put('b', 2)
      void storage.setAlarm(Date.now() + 1e6)
      sql.exec('INSERT INTO n VALUES (1); CREATE TABLE m (i)')
      throw new Error('as asked')
    }
    t.throws(() => storage.transactionSync(fail), /as asked/)
    const outer = storage.transactionSync(() => {
      kv.put('c', 3)
      t.throws(() => storage.transactionSync(fail), /as asked/)
      return kv.get('a')
    })
    t.equal(outer, 1)
    t.same(
      [...kv.list()],
      [
        ['a', 1],
        ['c', 3],
      ],
    )
    t.equal(await storage.getAlarm(), null)
    t.same(sql.exec('SELECT name FROM sqlite_schema').toArray(), [{ name: 'n' }])
    t.same(sql.exec('SELECT * FROM n').toArray(), [])
  })
  t.same(await valuesOf('sync'), { a: 1, c: 3 })
})

t.test('an asynchronous transaction is atomic and isolated', async (t) => {
  const events: string[] = []
  const begun = inObject('waits', async ({ storage }) => {
    await storage.put('a', 1)
    await storage.transaction(async (transaction) => {
      await transaction.put('a', 2)
      events.push('begins')
      await sleep(20)
      t.equal(await storage.get('a'), 2)
      await storage.put('b', 2)
      events.push('ends')
    })
  })
  const other = inObject('waits', async ({ storage }) => {
    // It has begun before, and goes on after the transaction.
    await sleep(5)
    events.push('another goes on')
    t.equal(await storage.get('b'), 2)
  })
  await sleep(3)
  const last = inObject('waits', () => events.push('another begins'))
  await Promise.all([begun, other, last])
  t.same(events, ['begins', 'ends', 'another begins', 'another goes on'])
})

t.test('a transaction is undone by an error and by rollback', async (t) => {
  await inObject('undone', async ({ storage }) => {
    storage.sql.exec('CREATE TABLE n (i)')
    await storage.put('a', 1)
    const change = async (): Promise<void> => {
      await storage.put('a', 2)
      storage.sql.exec('INSERT INTO n VALUES (1)')
      await sleep(1)
      await storage.delete('a')
    }
    const fails = storage.transaction(async () => {
      await change()
      throw new RangeError('as asked')
    })
    await t.rejects(fails, RangeError)
    const result = await storage.transaction(async (transaction) => {
      await change()
      transaction.rollback()
      t.equal(await storage.get('a'), 1)
      await t.rejects(transaction.put('a', 3), /Cannot put\(\) on rolled back transaction/)
      return 'goes on'
    })
    t.equal(result, 'goes on')
    t.equal(storage.sql.exec('SELECT count(*) n FROM n').one()['n'], 0)
  })
  t.same(await valuesOf('undone'), { a: 1 })
})

t.test('transactions can be nested', async (t) => {
  await inObject('nested', async ({ storage }) => {
    let last: { get(key: string): Promise<unknown> }
    await storage.transaction(async (outer) => {
      await outer.put('a', 1)
      await storage.transaction(async (inner) => {
        await inner.put('a', 2)
        await sleep(1)
        inner.rollback()
      })
      await storage.transaction(async () => storage.put('b', 2))
      t.throws(
        () =>
          storage.transactionSync(() => {
            throw new Error('x')
          }),
        /x/,
      )
      await t.rejects(storage.deleteAll(), /deleteAll\(\) within a transaction/)
      last = outer
    })
    await t.rejects(last!.get('a'), /already committed/)
  })
  t.same(await valuesOf('nested'), { a: 1, b: 2 })
})

t.test('a transaction can wait for sync and for other objects', async (t) => {
  await inObject('calls', ({ storage }) => {
    return storage.transaction(async (transaction) => {
      await transaction.put('a', 1)
      await storage.sync()
      t.same(await valuesOf('other'), {})
    })
  })
  t.same(await valuesOf('calls'), { a: 1 })
})

t.test('blockConcurrencyWhile begins when the code around it waits', async (t) => {
  const events: string[] = []
  await inObject('block', async (ctx) => {
    const blocked = ctx.blockConcurrencyWhile(async () => {
      events.push('begins')
      return 'a result'
    })
    events.push('first')
    t.equal(await blocked, 'a result')
  })
  t.same(events, ['first', 'begins'])
})

t.test('a failed block begins anew, without the last changes', async (t) => {
  const seen: string[] = []
  let hasBlocked = false
  const waits = t.rejects(
    inObject('fails', async () => {
      while (!hasBlocked) await sleep(1)
      seen.push('goes on')
    }),
    /as asked/,
  )
  const fails = inObject('fails', async (ctx) => {
    await ctx.storage.put('a', 1)
    await ctx.blockConcurrencyWhile(async () => {
      hasBlocked = true
      await ctx.storage.put('a', 2)
      await sleep(1)
      await ctx.storage.put('a', 3)
      throw new Error('as asked')
    })
  })
  await t.rejects(fails, /as asked/)
  await waits
  t.same(await valuesOf('fails'), { a: 2 })
  await sleep(40)
  t.same(seen, [], 'no code of the former instance runs')
})

t.test('blocks can be nested, but not without end', async (t) => {
  const nest = async (ctx: DurableObjectState, depth: number): Promise<unknown> => {
    return depth === 0 ? 'the end' : ctx.blockConcurrencyWhile(() => nest(ctx, depth - 1))
  }
  t.equal(await inObject('depth', (ctx) => nest(ctx, 64)), 'the end')
  const tooDeep = inObject('depth', (ctx) => nest(ctx, 65))
  await t.rejects(tooDeep, /calls are nested too deeply/)
})

t.test('abort undoes the changes since the last await', async (t) => {
  const aborted = inObject('abort', async (ctx) => {
    await ctx.storage.put('a', 1)
    await sleep(1)
    await ctx.storage.put('a', 2)
    ctx.abort('enough')
  })
  await t.rejects(aborted, { cause: { message: 'enough', durableObjectReset: true } })
  t.same(await valuesOf('abort'), { a: 1 })
  await move('abort')
  t.same(await valuesOf('abort'), { a: 1 })
})

t.test('crypto lets no other event in', async (t) => {
  const add = (): Promise<unknown> => {
    return inObject('crypto', async ({ storage }) => {
      const value = ((await storage.get('n')) as number | undefined) ?? 0
      await crypto.subtle.digest('SHA-256', Buffer.from('a'))
      await storage.put('n', value + 1)
    })
  }
  await Promise.all([add(), add(), add()])
  t.same(await valuesOf('crypto'), { n: 3 })
  const [a, b] = [Buffer.from('a'), Buffer.from('b')]
  const same = crypto.subtle as unknown as { timingSafeEqual: typeof Buffer.compare }
  t.same([same.timingSafeEqual(a, a), same.timingSafeEqual(a, b)], [true, false])
  for (const text of ['a', undefined]) {
    t.throws(() => same.timingSafeEqual(text as never, 'b' as never), TypeError)
  }
})

class Import extends DurableObject {
  declare protected readonly ctx: DurableObjectState

  async fetch({ body }: Request): Promise<Response> {
    const texts = body!.pipeThrough(new TextDecoderStream())
    let count = 0
    await this.ctx.storage.transaction(async (transaction) => {
      for await (const text of texts) await transaction.put(String(count++), text)
    })
    return new Response(String(count))
  }
}

t.test('a transaction can read the body of its request', async (t) => {
  const main = {
    async fetch(_: Request, env: { IMPORT: { getByName(name: string): typeof globalThis } }) {
      const body = new ReadableStream({
        async start(body) {
          for (const text of ['a', 'b', 'c']) {
            body.enqueue(Buffer.from(text))
            await sleep(1)
          }
          body.close()
        },
      })
      const response = await env.IMPORT.getByName('x').fetch('http://x', { method: 'POST', body })
      return new Response(await response.text())
    },
  }
  const { fetch } = projectHere({ Import, default: main }, { objects: { IMPORT: 'Import' } })
  t.equal(await (await fetch(new Request('http://x'))).text(), '3')
})

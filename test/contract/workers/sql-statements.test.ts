import { type Sql, Worker } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'

class Shop extends Worker<{ orders: number }> {
  static override readonly schema = [
    'CREATE TABLE orders(id INTEGER PRIMARY KEY, who TEXT UNIQUE, cents INTEGER, any)',
    `CREATE TABLE parts(of INTEGER REFERENCES orders DEFERRABLE INITIALLY DEFERRED);
     INSERT INTO orders(who, cents) VALUES ('first', 0);`,
  ]

  override fetch(): Response {
    return Response.json(this.sql`SELECT * FROM orders`)
  }

  /** Runs the test's code in a turn. */
  do<T>(code: (sql: Sql, shop: this) => T): T {
    return code(this.sql, this)
  }
}

/** Functions cannot be arguments of calls, so the code is passed by its number. */
const codes: ((sql: Sql, shop: Shop) => unknown)[] = []

class Tested extends Shop {
  run(index: number): unknown {
    return codes[index]!(this.sql, this)
  }
}

const workers = new TestWorkers({ shop: Tested })
const run = async (key: string, code: (sql: Sql, shop: Shop) => unknown): Promise<unknown> => {
  return workers.get('shop', key).call.run(codes.push(code) - 1)
}

t.test('a template binds its values and returns rows', async (t) => {
  const evil = "x'); DROP TABLE orders; --"
  const rows = await run('a', (sql) => {
    return sql<{ id: number; who: string }>`
      INSERT INTO orders(who, cents) VALUES (${evil}, ${500}) RETURNING id, who`
  })
  t.same(rows, [{ id: 2, who: evil }])
  t.same(await run('a', (sql) => sql`SELECT count(*) n FROM orders`), [{ n: 2 }])
  const response = await workers.get('shop', 'a').fetch('/')
  t.match(await response.json(), [{ who: 'first' }, { who: evil, cents: 500 }])
})

t.test('values keep their types', async (t) => {
  const values = [5, 5.5, 'text', null, new Uint8Array([1, 2])]
  for (const value of values) {
    const [row] = (await run('types', (sql) => sql`SELECT ${value} v`)) as [{ v: unknown }]
    t.same(row.v, value)
  }
  const rows = await run('types', (sql) => [
    ...sql`SELECT typeof(${5}) a, 'n' || ${5} b, ${true} c, typeof(${2n ** 60n}) d`,
    ...sql`SELECT hex(${new Uint8Array([10]).buffer}) a`,
  ])
  t.same(rows, [{ a: 'integer', b: 'n5', c: 1, d: 'integer' }, { a: '0A' }])
})

t.test('a cursor reads rows one after the other', async (t) => {
  await run('cursor', (sql) => {
    for (let i = 0; i < 5; i++) sql`INSERT INTO orders(who, cents) VALUES (${`c${i}`}, ${i})`
  })
  const text = 'SELECT who, cents FROM orders WHERE cents > ? ORDER BY cents'
  const read = await run('cursor', (sql) => {
    const cursor = sql.exec<{ who: string }>(text, 1)
    const [first] = cursor.raw()
    const second = sql.exec<{ who: string }>(text, 1)
    return {
      names: cursor.columnNames,
      first,
      rest: cursor.toArray().length,
      next: second.next(),
      more: [...second].map(({ who }) => who),
      one: sql.exec('SELECT max(cents) max FROM orders').one(),
    }
  })
  t.same(read, {
    names: ['who', 'cents'],
    first: ['c2', 2],
    rest: 2,
    next: { done: false, value: { who: 'c2', cents: 2 } },
    more: ['c3', 'c4'],
    one: { max: 4 },
  })
  await t.rejects(
    run('cursor', (sql) => sql.exec(text, 1).one()),
    /more than one row, not one/,
  )
  await t.rejects(
    run('cursor', (sql) => sql.exec(text, 9).one()),
    /no row, not one/,
  )
})

t.test('a cursor that nobody reads to its end is in no way', async (t) => {
  await run('unread', (sql) => {
    sql.exec('CREATE TABLE old(a); INSERT INTO old VALUES (1), (2)')
    const cursor = sql.exec('SELECT * FROM old')
    sql.exec('CREATE TABLE other(a)')
    t.same(cursor.next().value, { a: 1 }, 'another table does not matter')
    sql.exec('DROP TABLE old')
    t.throws(() => cursor.next(), /a later statement has changed their table/)
  })
  t.same(await run('unread', (sql) => sql`SELECT name FROM sqlite_schema WHERE name = 'old'`), [])
})

t.test('integers beyond 2^53 are big ones, and all others numbers', async (t) => {
  const large = 2n ** 60n
  await run('large', (sql) => {
    sql`INSERT INTO orders(any) VALUES (1), (${large}), (${-large}), (${2 ** 53 - 1})`
    const wanted = [null, 1, large, -large, 2 ** 53 - 1].map((any) => ({ any }))
    t.strictSame(sql`SELECT any FROM orders`, wanted)
    t.strictSame(sql`SELECT any FROM orders`, wanted, 'again')
    t.strictSame([...sql.exec('SELECT any FROM orders')], wanted)
    t.strictSame(
      [...sql.exec('SELECT any FROM orders').raw()],
      wanted.map(({ any }) => [any]),
    )
    t.strictSame(sql`INSERT INTO orders(id) VALUES (${large}) RETURNING id`, [{ id: large }])
    t.strictSame(sql.exec('UPDATE orders SET any = 2 WHERE id = 2 RETURNING any').one(), { any: 2 })
  })
})

t.test('REGEXP, and functions of the class', async (t) => {
  const seen: unknown[] = []
  class Posts extends Worker {
    static override readonly schema = [
      "CREATE TABLE posts(title TEXT CHECK (title REGEXP '^\\p{Lu}'), likes INTEGER)",
    ]
    static override readonly sqlFunctions = {
      slug: (title: string) => title.toLowerCase().replaceAll(' ', '-'),
      note: (...values: unknown[]) => void seen.push(...values),
      both: (a: number, b: number) => a + b,
      isBig: (value: unknown) => typeof value === 'bigint',
      refuse: () => {
        throw new Error('no')
      },
      later: (async () => 1) as unknown as () => number,
    }
    override fetch(): Response {
      return new Response()
    }
    run(index: number): unknown {
      return codes[index]!(this.sql, this as never)
    }
  }
  const posts = new TestWorkers({ posts: Posts })
  await posts.get('posts', 'a').call.run(
    codes.push((sql) => {
      sql`INSERT INTO posts VALUES ('Äpfel und Birnen', 1), ('Cats', 2)`
      t.throws(() => sql`INSERT INTO posts VALUES ('small', 0)`, /CHECK constraint failed/)
      t.same(sql`SELECT likes FROM posts WHERE title REGEXP ${'^.pfel'}`, [{ likes: 1 }])
      t.same(sql`SELECT NULL REGEXP 'a' a, 12 REGEXP '^1' b`, [{ a: null, b: 1 }])
      t.throws(() => sql`SELECT 'a' REGEXP '('`, /Invalid regular expression/)
      t.same(sql`SELECT SLUG(title) s, typeof(both(likes, 2)) t FROM posts WHERE likes = 1`, [
        { s: 'äpfel-und-birnen', t: 'integer' },
      ])
      t.same(sql`SELECT note(1, ${2n ** 60n}, NULL) n, isBig(${2n ** 60n}) b`, [{ n: null, b: 1 }])
      t.strictSame(seen, [1, 2n ** 60n, null])
      t.throws(() => sql`SELECT slug()`, /wrong number of arguments/)
      t.throws(() => sql`SELECT refuse()`, /^no$/)
      t.throws(() => sql`SELECT later()`, /the result of later\(\) is Promise/)
      t.throws(() => sql`CREATE INDEX by_slug ON posts(slug(title))`, /unsafe use of slug/)
      t.same(sql`SELECT count(*) n FROM posts`, [{ n: 2 }])
    }) - 1,
  )
})

t.test('only the rows of the last statement of a text are read', async (t) => {
  const text = `INSERT INTO orders(id) VALUES (${2n ** 60n}) RETURNING id; SELECT max(id) FROM orders;
    SELECT CAST(max(id) AS TEXT) id FROM orders`
  t.same(await run('unasked', (sql) => sql.exec(text).one()), { id: String(2n ** 60n) })
})

t.test('columns can have every name', async (t) => {
  const names = ['__proto__', 'constructor', 'toString']
  const text = `SELECT 5 "__proto__", x'01' "constructor", NULL "toString"`
  const found = (await run('columns', (sql) => {
    return [sql.exec(text).one(), sql.exec(text).next().value!].map((row) => Object.entries(row))
  })) as [string, unknown][][]
  for (const row of found) {
    t.same(row, [
      [names[0], 5],
      [names[1], Uint8Array.of(1)],
      [names[2], null],
    ])
  }
  const [row] = (await run('columns', (sql) => sql`SELECT NULL "__proto__"`)) as [object]
  t.same(Object.entries(row), [['__proto__', null]], 'the caller of a worker gets it, too')
})

t.test('a cursor and its statement end with the turn', async (t) => {
  let kept: Iterator<object> | undefined
  await run('left', (sql) => {
    sql`INSERT INTO orders(who) VALUES ('a'), ('b')`
    kept = sql.exec('SELECT * FROM orders')
    sql.exec('UPDATE orders SET cents = 1 RETURNING id')
  })
  t.throws(() => kept!.next(), /only be read in the turn of their statement/)
  await run('left', (sql) => {
    kept = sql.exec('SELECT * FROM orders')
  })
  t.throws(() => kept!.next(), /only be read in the turn of their statement/, 'nor after a read')
  t.same(await run('left', (sql) => sql`SELECT sum(cents) n FROM orders`), [{ n: 3 }])
})

t.test('a statement that writes is run to its end, whether its rows are read or not', async (t) => {
  const pages = (await run('vacuum', (sql) => {
    sql`INSERT INTO orders(any) VALUES (zeroblob(${200_000}))`
    const [{ page_count: before }] = sql`PRAGMA page_count` as [{ page_count: number }]
    sql`DELETE FROM orders`
    sql.exec('PRAGMA incremental_vacuum')
    const [{ page_count: after }] = sql`PRAGMA page_count` as [{ page_count: number }]
    sql.exec('SAVEPOINT s')
    sql.exec("INSERT INTO orders(who) VALUES ('a'), ('b') RETURNING id")
    sql.exec('RELEASE s')
    return [before, after]
  })) as [number, number]
  t.ok(pages[0] > 50 && pages[1] < 10, `${pages}`)
})

t.test('a text can have several statements; the values belong to the last one', async (t) => {
  const text = `CREATE TABLE more(a); -- comment; with a semicolon
    INSERT INTO more VALUES (1); /* another */
    SELECT a, ? b FROM more; -- the end`
  t.same(await run('several', (sql) => sql.exec(text, 2).toArray()), [{ a: 1, b: 2 }])
})

t.test('refuses statements that would leave the database or end the turn', async (t) => {
  const refused: [text: string, why: RegExp][] = [
    ["ATTACH '/tmp/other.db' AS other", /ATTACH, DETACH and VACUUM are not allowed/],
    ['BEGIN', /each turn is one transaction/],
    ['COMMIT', /each turn is one transaction/],
    ['PRAGMA journal_mode = DELETE', /PRAGMA journal_mode is not allowed/],
    ['PRAGMA Synchronous', /PRAGMA Synchronous is not allowed/],
    ['PRAGMA user_version = 7', /PRAGMA user_version is not allowed with a value/],
    ['PRAGMA foreign_keys = OFF', /only entries of `schema` run without them/],
    ['PRAGMA legacy_alter_table = ON', /PRAGMA legacy_alter_table is not allowed with a value/],
    ['PRAGMA wal_checkpoint', /PRAGMA wal_checkpoint is not allowed/],
    ['PRAGMA writable_schema = ON', /PRAGMA writable_schema is not allowed/],
    ['CREATE TEMP TABLE t(a)', /temporary tables.* do not move with the worker/],
    ["VACUUM INTO '/tmp/copy.db'", /cannot VACUUM/],
    ["SELECT load_extension('/tmp/x.so')", /not authorized|no such function/],
    ['SELEKT 1', /syntax error/],
    ['', /no statements/],
  ]
  for (const [text, why] of refused)
    await t.rejects(
      run('rules', (sql) => sql.exec(text)),
      why,
      text,
    )
  await run('rules', (sql) => sql.exec('PRAGMA foreign_keys = ON'))
  t.same(await run('rules', (sql) => sql`PRAGMA user_version`), [{ user_version: 2 }])
  t.same(await run('rules', (sql) => sql`SELECT count(*) n FROM pragma_table_info('orders')`), [
    { n: 4 },
  ])
})

t.test('wrong values are named', async (t) => {
  const wrong: [code: (sql: Sql) => unknown, why: RegExp][] = [
    [(sql) => sql.exec('SELECT ?, ?', 1), /needs more values: 2, not 1/],
    [(sql) => sql.exec('SELECT ?', 1, 2), /more values were given than the statement has/],
    [(sql) => sql.exec('SELECT :id', 1), /names such as `:id` get no value/],
    [(sql) => sql`SELECT '${'x'}'`, /a `\?` within quotes is text/],
    [(sql) => sql`SELECT ${undefined as never}`, /value 1 of the statement is undefined/],
    [(sql) => sql`SELECT ${1}, ${new Date(0) as never}`, /value 2 of the statement is 1970/],
    [(sql) => sql`SELECT ${Number.NaN}`, /value 1 of the statement is NaN/],
    [(sql) => (sql as unknown as (text: string) => void)('SELECT 1'), /write sql`…`/],
  ]
  for (const [code, why] of wrong) await t.rejects(run('wrong', code), why)
})

t.test('state and database change together or not at all', async (t) => {
  const both = (sql: Sql, shop: Shop): void => {
    sql`INSERT INTO orders(who) VALUES ('ann')`
    shop.state.set('orders', 1)
  }
  await t.rejects(
    run('both', (sql, shop) => {
      both(sql, shop)
      throw new Error('no')
    }),
    /no/,
  )
  const look = (sql: Sql, shop: Shop): unknown => [
    shop.state.get('orders'),
    sql`SELECT count(*) n FROM orders`[0]!['n'],
  ]
  t.same(await run('both', look), [undefined, 1])
  const undone: [code: (sql: Sql, shop: Shop) => unknown, why: RegExp][] = [
    // The state cannot be stored, when the database has already committed.
    [(_sql, shop) => shop.state.set('orders', (() => 1) as never), /cannot be stored/],
    [(sql) => sql`INSERT INTO parts VALUES (99)`, /FOREIGN KEY constraint failed/],
    [
      (sql) => sql`INSERT OR ROLLBACK INTO orders(who) VALUES ('first')`,
      /UNIQUE constraint failed/,
    ],
  ]
  for (const [code, why] of undone) {
    await t.rejects(
      run('both', (sql, shop) => {
        both(sql, shop)
        code(sql, shop)
      }),
      why,
    )
    t.same(await run('both', look), [undefined, 1])
  }
  await run('both', both)
  t.same(await run('both', look), [1, 2])
})

t.test('a turn fails if SQLite has undone its changes, even if it catches the error', async (t) => {
  const careless = (sql: Sql): void => {
    sql`INSERT INTO orders(who) VALUES ('lost')`
    try {
      sql`INSERT OR ROLLBACK INTO orders(who) VALUES ('first')`
    } catch {
      sql`INSERT INTO orders(who) VALUES ('half')`
    }
  }
  await t.rejects(run('caught', careless), /UNIQUE constraint failed/)
  await t.rejects(
    run('caught', (sql) => {
      sql`INSERT INTO orders(who) VALUES ('lost')`
      try {
        sql`INSERT OR ROLLBACK INTO orders(who) VALUES ('first')`
      } catch {}
    }),
    /UNIQUE constraint failed/,
  )
  t.same(await run('caught', (sql) => sql`SELECT who FROM orders`), [{ who: 'first' }])
  await run('caught', (sql) => {
    sql`INSERT INTO orders(who) VALUES ('kept')`
    try {
      sql`INSERT INTO orders(who) VALUES ('first')`
    } catch {}
  })
  t.same(
    await run('caught', (sql) => sql`SELECT count(*) n FROM orders`),
    [{ n: 2 }],
    'others can be caught',
  )
})

t.test('tables of an undone turn are forgotten', async (t) => {
  await t.rejects(
    run('ddl', (sql) => {
      sql`ALTER TABLE orders ADD COLUMN more`
      t.same(Object.keys(sql`SELECT * FROM orders`[0]!).length, 5)
      throw new Error('no')
    }),
    /no/,
  )
  t.same(await run('ddl', (sql) => sql`SELECT * FROM orders`), [
    { id: 1, who: 'first', cents: 0, any: null },
  ])
  await run('ddl', (sql) => sql`ALTER TABLE orders ADD COLUMN more DEFAULT 3`)
  const rows = (await run('ddl', (sql) => sql`SELECT * FROM orders`)) as object[]
  t.same(Object.values(rows[0]!), [1, 'first', 0, null, 3])
})

t.test('rows have the names that the columns have now', async (t) => {
  const text = 'SELECT * FROM orders'
  const names = await run('names', (sql) => {
    sql`INSERT INTO orders(who) VALUES ('ann'), ('bob')`
    const found: string[] = []
    const look = (): unknown => found.push(sql.exec(text).columnNames.join())
    look()
    sql.exec('SAVEPOINT try; ALTER TABLE orders DROP COLUMN any')
    look()
    sql.exec('ROLLBACK TO try')
    look()
    const cursor = sql.exec(text)
    sql.exec('ALTER TABLE orders RENAME COLUMN any TO some')
    cursor.toArray()
    look()
    return found
  })
  t.same(names, ['id,who,cents,any', 'id,who,cents', 'id,who,cents,any', 'id,who,cents,some'])
})

t.test('a long text is run as SQLite runs it, in time that grows with its length', async (t) => {
  const filler = `/* ${'; '.repeat(3_000)} */`
  const tricky = `CREATE TABLE long(text); ${filler}
    INSERT INTO long VALUES ('${'; '.repeat(5_000)}'); ${filler} -- ; ${'x'.repeat(9_000)}
    CREATE TRIGGER more AFTER INSERT ON long WHEN new.text = 'a' BEGIN
      INSERT INTO long VALUES ('b'); ${filler} INSERT INTO long VALUES ('c'); END;
    INSERT INTO long VALUES ('a') ${filler} , ('ä€😀'); ${filler}${filler}
    SELECT group_concat(substr(text, 1, 9)) all_texts, ? value FROM long; ${filler}`
  const rows = await run('long', (sql) => sql.exec(tricky, 7).toArray())
  t.same(rows, [{ all_texts: '; ; ; ; ;,a,b,c,ä€😀', value: 7 }])
  await t.rejects(
    run('long', (sql) => sql.exec(`SELECT 1; ${filler} SELEKT 2; ${filler}`)),
    /near "SELEKT": syntax error/,
  )
  const cpuMs = async (statements: number): Promise<number> => {
    const dump = "INSERT INTO orders(any) VALUES ('a text of the usual length');\n".repeat(
      statements,
    )
    const { user } = process.cpuUsage()
    await run(`dump${statements}`, (sql) => sql.exec(dump))
    return (process.cpuUsage().user - user) / 1_000
  }
  await cpuMs(1_000)
  const [short, long] = [await cpuMs(3_000), await cpuMs(24_000)]
  t.ok(long < short * 20, `3,000 statements took ${short} ms, 24,000 took ${long} ms`)
})

t.test('refuses statements outside a turn', async (t) => {
  const { promise, resolve } = Promise.withResolvers<void>()
  let late: Promise<unknown> | undefined
  let read: (() => unknown) | undefined
  await run('late', (sql) => {
    read = () => sql`SELECT 1`
    late = promise.then(read)
  })
  t.throws(() => read!(), /can only be used in a turn/)
  await run('late', async () => {
    resolve()
    await t.rejects(late!, /can only be used in a turn/, 'code of the turn before')
  })
})

t.test('the database moves with the worker and is deleted with it', async (t) => {
  const worker = workers.get('shop', 'moved')
  await run('moved', (sql) => sql`INSERT INTO orders(who) VALUES ('ann')`)
  await worker.move()
  t.same(await run('moved', (sql) => sql`SELECT count(*) n FROM orders`), [{ n: 2 }])
  await run('moved', (sql, shop) => {
    sql`INSERT INTO orders(who) VALUES ('bob')`
    shop.delete()
  })
  t.same(await run('moved', (sql) => sql`SELECT count(*) n FROM orders`), [{ n: 1 }])
})

t.test('a schema that fails says where, and nothing is kept', async (t) => {
  class Broken extends Worker {
    static override readonly schema = ['CREATE TABLE a(b)', 'CREATE TABLE c(d); CREATE TABEL e(f)']
    override fetch(): Response {
      try {
        this.sql`SELECT 1`
      } catch {}
      return new Response('caught')
    }
  }
  const broken = new TestWorkers({ broken: Broken }).get('broken', 'b')
  for (let i = 0; i < 2; i++) {
    await t.rejects(broken.fetch('/'), /schema\[1\] failed: near "TABEL": syntax error/)
  }
})

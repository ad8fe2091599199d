/** New entries of a schema, on databases that have rows already. */

import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t, { type Test } from 'tap'
import { readSections } from '../../../../src/host/worker/sql/database-image.ts'
import { checkEdits, checkSchema } from '../../../../src/host/worker/sql/schema.ts'
import { SectionState } from '../../../../src/worker/state.ts'
import { Database } from './database.ts'

const BLOG = [
  `CREATE TABLE authors(id INTEGER PRIMARY KEY, name TEXT);
   CREATE TABLE posts(id INTEGER PRIMARY KEY, author INTEGER REFERENCES authors(id) ON DELETE CASCADE, text TEXT);
   CREATE TABLE likes(post INTEGER REFERENCES posts ON DELETE SET NULL, who TEXT, PRIMARY KEY (who)) WITHOUT ROWID;
   CREATE VIEW names AS SELECT name FROM authors;`,
]
/** As Drizzle writes it. */
const ANEW = `PRAGMA foreign_keys=OFF;--> statement-breakpoint
CREATE TABLE \`__new_authors\` (
	\`id\` integer PRIMARY KEY NOT NULL,
	\`name\` text NOT NULL
);
--> statement-breakpoint
INSERT INTO \`__new_authors\`("id", "name") SELECT "id", "name" FROM \`authors\`;--> statement-breakpoint
DROP TABLE \`authors\`;--> statement-breakpoint
ALTER TABLE \`__new_authors\` RENAME TO \`authors\`;--> statement-breakpoint
PRAGMA foreign_keys=ON;--> statement-breakpoint
CREATE UNIQUE INDEX \`by_name\` ON \`authors\` (\`name\`);`
const WITHOUT_VIEW = `DROP VIEW names; ${ANEW}`

const COUNT = 'SELECT (SELECT count(*) FROM posts) posts, (SELECT count(post) FROM likes) likes'

/** `bytes`: the size of its texts. A larger database is in a file. */
function filled(t: Test, bytes = 10): Database {
  const blog = new Database(t, BLOG)
  blog.turn(
    "INSERT INTO authors VALUES (1, 'ann'), (2, 'bob')",
    `INSERT INTO posts VALUES (1, 1, hex(randomblob(${bytes}))), (2, 1, ''), (3, 2, '')`,
    "INSERT INTO likes VALUES (1, 'bob'), (3, 'ann')",
  )
  return blog
}

for (const [size, bytes] of Object.entries({ small: 10, large: 1_000_000 })) {
  t.test(`a table of a ${size} database is created anew: rows that refer to it stay`, async (t) => {
    const blog = new Database(t, [...BLOG, WITHOUT_VIEW], filled(t, bytes))
    t.same(blog.turn("INSERT INTO posts VALUES (4, 2, 'new')", COUNT), [{ posts: 4, likes: 2 }])
    // Opened again, from what the store has.
    const next = new Database(t, [...BLOG, WITHOUT_VIEW], blog)
    t.same(next.turn(COUNT), [{ posts: 4, likes: 2 }])
    t.same(next.turn('PRAGMA foreign_keys', 'PRAGMA integrity_check'), [{ integrity_check: 'ok' }])
    t.same(next.turn('DELETE FROM authors WHERE id = 1', COUNT), [{ posts: 2, likes: 1 }])
    t.throws(() => next.turn('INSERT INTO posts VALUES (5, 9, 0)'), /FOREIGN KEY constraint failed/)
  })

  t.test(`undoes a failed turn that extends a ${size} database`, async (t) => {
    const before = filled(t, bytes)
    const blog = new Database(t, [...BLOG, WITHOUT_VIEW], before)
    const { bytes: stored } = blog.state
    const fail = (): unknown => blog.turn('DELETE FROM posts', 'INSERT INTO missing VALUES (1)')
    t.throws(fail, /no such table: missing/)
    t.equal(blog.state.bytes, stored)
    t.same(new Database(t, BLOG, blog).turn('SELECT count(*) n FROM names'), [{ n: 2 }])
    t.throws(fail, /no such table: missing/)
    t.same(blog.turn(COUNT), [{ posts: 3, likes: 2 }], 'the next turn extends it')
  })
}

t.test('a view of the table: the old way of renaming leaves it alone', async (t) => {
  t.throws(() => new Database(t, [...BLOG, ANEW], filled(t)).turn(COUNT), /error in view names/)
  const schema = [...BLOG, `PRAGMA legacy_alter_table = ON; ${ANEW}`]
  const blog = new Database(t, schema, filled(t))
  t.same(blog.turn('SELECT * FROM names ORDER BY 1'), [{ name: 'ann' }, { name: 'bob' }])
  t.same(blog.turn('PRAGMA legacy_alter_table'), [{ legacy_alter_table: 0 }])
})

t.test('entries that would leave rows without those that they refer to are refused', async (t) => {
  const wrong: [entry: string, why: RegExp][] = [
    [
      'DELETE FROM authors WHERE id = 2',
      /would leave row 3 of posts without the row that it refers to: FOREIGN KEY \(author\) REFERENCES authors\(id\)/,
    ],
    ['DROP TABLE posts', /leave a row of likes without .*: FOREIGN KEY \(post\) REFERENCES posts$/],
    ['DROP VIEW names; DROP TABLE authors', /leave row 1 of posts without/],
    ['INSERT INTO posts VALUES (9, 9, 0)', /leave row 9 of posts without/],
    ['ALTER TABLE posts ADD COLUMN editor REFERENCES authors DEFAULT 7', /\(editor\) REFERENCES/],
    [
      'DROP VIEW names; CREATE TABLE a AS SELECT * FROM authors; DROP TABLE authors; ALTER TABLE a RENAME TO authors',
      /leave a foreign key mismatch - "posts" referencing "authors"/,
    ],
  ]
  for (const [entry, why] of wrong) {
    const blog = new Database(t, [...BLOG, entry], filled(t))
    for (let i = 0; i < 2; i++) t.throws(() => blog.turn(COUNT), why, entry)
    t.same(new Database(t, BLOG, blog).turn(COUNT), [{ posts: 3, likes: 2 }])
  }
  const whole = 'DELETE FROM authors WHERE id = 2; DELETE FROM posts WHERE author = 2'
  const blog = new Database(t, [...BLOG, whole, 'DELETE FROM likes WHERE post = 3'], filled(t))
  t.same(blog.turn(COUNT), [{ posts: 2, likes: 1 }], 'what matters is how the last entry leaves it')
})

t.test(
  'rows of a recovered file that refer to none count when their table is changed',
  async (t) => {
    const path = join(t.testdir(), 'blog.db')
    const file = new DatabaseSync(path, { enableForeignKeyConstraints: false })
    file.exec(`${BLOG.join(';')}; INSERT INTO posts VALUES (7, 7, ''); PRAGMA user_version = 1`)
    file.close()
    const sections = new Map<string, Uint8Array>()
    readSections(path, sections)
    const recovered = { state: new SectionState(sections) }
    const tolerated = [
      'ALTER TABLE posts ADD COLUMN more',
      "INSERT INTO likes VALUES (NULL, 'ann')",
    ]
    const blog = new Database(t, [...BLOG, ...tolerated], recovered)
    t.same(blog.turn(COUNT), [{ posts: 1, likes: 0 }])
    const changed = new Database(t, [...BLOG, ...tolerated, 'UPDATE posts SET more = 1'], blog)
    t.throws(() => changed.turn(COUNT), /leave row 7 of posts without/)
  },
)

t.test('a new worker whose tables were only read has nothing to store', async (t) => {
  const blog = new Database(t, [...BLOG, 'CREATE VIRTUAL TABLE words USING fts5(text)'])
  for (let i = 0; i < 2; i++) t.same(blog.turn(COUNT), [{ posts: 0, likes: 0 }])
  t.equal(blog.state.sections.size, 0)
  for (let i = 0; i < 2; i++) t.throws(() => blog.turn('DELETE FROM likes', 'SELEKT'), /SELEKT/)
  blog.turn("INSERT INTO authors VALUES (1, 'ann')")
  blog.turn("INSERT INTO words VALUES ('a word')")
  const next = new Database(t, [...BLOG, 'CREATE VIRTUAL TABLE words USING fts5(text)'], blog)
  t.same(next.turn('PRAGMA integrity_check'), [{ integrity_check: 'ok' }])
  t.same(next.turn("SELECT name, text FROM authors, words('word')"), [
    { name: 'ann', text: 'a word' },
  ])
  // What a response shows has to stay.
  for (const own of ['CREATE TABLE me(id); INSERT INTO me', 'CREATE TABLE me AS']) {
    const seeded = new Database(t, [`${own} SELECT hex(randomblob(8)) id`])
    const id = seeded.turn('SELECT id FROM me')
    t.same(new Database(t, ['CREATE TABLE me(id)'], seeded).turn('SELECT id FROM me'), id)
  }
})

t.test('a schema is checked with an empty database', async (t) => {
  checkSchema([...BLOG, WITHOUT_VIEW])
  t.throws(() => checkSchema([...BLOG, 'INSERT INTO posts VALUES (1, 1, 1)']), /row 1 of posts/)
})

t.test('an edited entry: statements say why they fail, and new code is refused', async (t) => {
  const before = ['CREATE TABLE orders(id INTEGER PRIMARY KEY)', 'CREATE TABLE notes(text)']
  const edited = [
    'CREATE TABLE orders(id INTEGER PRIMARY KEY, Currency TEXT); CREATE TABLE bills(id)',
    before[1]!,
  ]
  const old = new Database(t, before)
  old.turn('INSERT INTO orders VALUES (1)')
  const blog = new Database(t, edited, old)
  const why = 'is missing in databases that ran an entry of `schema` before it was edited'
  for (const [text, part] of [
    ['SELECT o.currency FROM orders o', 'orders.Currency'],
    ['INSERT INTO orders(id, currency) VALUES (2, 0)', 'orders.Currency'],
    ['SELECT * FROM main.bills', 'bills'],
  ] as const) {
    t.throws(() => blog.turn(text), { message: new RegExp(`: ${part} ${why}`), errcode: 1 })
  }
  t.throws(() => blog.turn('SELECT other FROM orders'), { message: 'no such column: other' })

  const refused = { code: 'ARIES_E_MIGRATE_FAILED', message: new RegExp(why) }
  t.throws(() => checkEdits(before, edited, {}), refused)
  t.throws(() => checkEdits(before, [...edited, 'CREATE TABLE more(id)'], {}), refused)
  const same = ['create table orders (id integer primary key) -- all', before[1]!]
  checkEdits(before, same, {})
  checkEdits(before, [...before, 'ALTER TABLE orders ADD COLUMN currency'], {})
})

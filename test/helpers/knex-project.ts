/** A task that reads a table of PostgreSQL, and the migrations of Knex for that table. Knex comes from the registry, once. */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { type Files, writeFiles } from './write-files.ts'

const VERSIONS = { knex: '3.3.0', pg: '8.23.1' }
const CACHE = join(import.meta.dirname, `../../node_modules/.cache/knex-${VERSIONS.knex}`)

export const KNEX_COMMAND = 'knex --knexfile knexfile.cjs migrate:latest'

/** Needs the network at its first call. */
export function installKnex(): void {
  if (existsSync(join(CACHE, 'node_modules/.package-lock.json'))) return
  writeFiles(CACHE, { 'package.json': JSON.stringify({ private: true, dependencies: VERSIONS }) })
  execFileSync('npm', ['install', '--no-audit', '--no-fund'], { cwd: CACHE, stdio: 'ignore' })
}

export function copyKnex(project: string): void {
  installKnex()
  const options = { recursive: true, verbatimSymlinks: true }
  cpSync(join(CACHE, 'node_modules'), join(project, 'node_modules'), options)
}

const migration = (up: string): string =>
  `exports.up = async (knex) => { ${up} }\nexports.down = async () => {}\n`

/** Responds with the values of these columns. The machines have the database in `SHOP_DATABASE`. */
const taskOf = (columns: string): Files => ({
  'tasks/products.mjs': `import pg from 'pg'
const pool = new pg.Pool({ connectionString: process.env.SHOP_DATABASE })
export default async () => new Response(Object.values((await pool.query('SELECT ${columns} FROM products')).rows[0]).join(' '))`,
})

/** Three releases, each written over the one before. Their task responds with "tea", with "tea 3", and never. */
export const KNEX_RELEASES = {
  table: {
    'knexfile.cjs': `module.exports = { client: 'pg', connection: process.env.SHOP_DATABASE, migrations: { loadExtensions: ['.cjs'] } }`,
    'migrations/1-products.cjs': migration(
      "await knex.schema.createTable('products', (table) => table.text('name')); await knex('products').insert({ name: 'tea' })",
    ),
    ...taskOf('name'),
  },
  column: {
    'migrations/2-price.cjs': migration(
      "await knex.schema.alterTable('products', (table) => table.integer('price').defaultTo(3))",
    ),
    ...taskOf('name, price'),
  },
  failing: {
    'migrations/3-stock.cjs': migration(
      "await knex.schema.alterTable('prodcuts', (table) => table.integer('stock'))",
    ),
    ...taskOf('name, price, stock'),
  },
} satisfies Record<string, Files>

/**
 * A shop as a team would run it on Heroku: Express, a mailer with pg-boss, a clock, a nightly job and a migration. It needs
 * `DATABASE_URL` and `MAIL_KEY`, and notes all that it does in its own database.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inheritedEnv } from '../../helpers/aries.ts'
import { writeFiles } from '../../helpers/write-files.ts'

export const PACKAGES = ['express', 'pg', 'pg-boss']
const SCRIPTS = { start: 'node server.js', migrate: 'node migrate.js' }
export const MANIFEST = JSON.stringify({ name: 'shop', type: 'module', scripts: SCRIPTS })

const FILES = {
  Procfile: `web: npm start
mailer: node mailer.js
clock: node clock.js
release: npm run migrate
`,
  'database.js': `import pg from 'pg'
import { PgBoss } from 'pg-boss'
const connectionString = process.env.DATABASE_URL
export const pool = new pg.Pool({ connectionString, max: 3 }).on('error', console.error)
export const queue = (options) => new PgBoss({ connectionString, max: 3, schedule: false, ...options }).on('error', console.error).start()
`,
  'migrate.js': `import { pool, queue } from './database.js'
import { version } from './version.js'
await pool.query(\`CREATE TABLE IF NOT EXISTS orders (id serial);
  CREATE TABLE IF NOT EXISTS mails (id serial, order_id int, key text, version text);
  CREATE TABLE IF NOT EXISTS ticks (id serial, copy text, token bigint, version text, at_ms float8);
  CREATE TABLE IF NOT EXISTS reports (id serial, due text);
  CREATE TABLE IF NOT EXISTS migrations (id serial, version text)\`)
await pool.query('INSERT INTO migrations (version) VALUES ($1)', [version])
const boss = await queue()
await boss.createQueue('mail', { expireInSeconds: 5, retryLimit: 20 })
await Promise.all([boss.stop(), pool.end()])
`,
  'server.js': `import express from 'express'
import { pool, queue } from './database.js'
import { version } from './version.js'
const boss = await queue({ supervise: false })
express()
  .get('/', (_, response) => response.send(version))
  .post('/orders', async (_, response) => {
    const [order] = (await pool.query('INSERT INTO orders DEFAULT VALUES RETURNING id')).rows
    await boss.send('mail', order)
    response.status(201).json(order)
  })
  .listen(process.env.PORT)
`,
  'mailer.js': `import { pool, queue } from './database.js'
import { version } from './version.js'
// The mail service refuses such a key only after some seconds.
if (process.env.MAIL_KEY === 'expired') setInterval(() => { throw new Error('the key has expired') }, 5000)
const boss = await queue({ superviseIntervalSeconds: 2, monitorIntervalSeconds: 2 })
await boss.work('mail', { batchSize: 50, pollingIntervalSeconds: 0.5 }, async (jobs) => {
  for (const { data } of jobs)
    await pool.query('INSERT INTO mails (order_id, key, version) VALUES ($1, $2, $3)', [data.id, process.env.MAIL_KEY, version])
})
process.once('SIGTERM', () => boss.stop().then(() => process.exit()))
`,
  'clock.js': `import { setTimeout as sleep } from 'node:timers/promises'
import { pool } from './database.js'
import { version } from './version.js'
const copy = crypto.randomUUID()
process.once('SIGTERM', () => setTimeout(process.exit, 500))
for (;; await sleep(50))
  await pool.query('INSERT INTO ticks (copy, token, version, at_ms) VALUES ($1, $2, $3, $4)', [copy, process.env.ARIES_FENCING_TOKEN, version, Date.now()])
`,
  'nightly.js': `import { pool } from './database.js'
await pool.query('INSERT INTO reports (due) VALUES ($1)', [process.env.ARIES_DUE_AT])
await pool.end()
`,
}

/** Returns a folder with the packages. They are installed once, from the npm registry, and kept for later runs. */
export function prepareProduct(): string {
  const folder = join(tmpdir(), `aries-program-${PACKAGES.join('-')}`)
  if (existsSync(folder)) return folder
  const draft = mkdtempSync(`${folder}-`)
  try {
    writeFiles(draft, { 'package.json': MANIFEST })
    execFileSync('npm', ['install', ...PACKAGES], { cwd: draft, env: inheritedEnv() })
    renameSync(draft, folder)
  } finally {
    rmSync(draft, { recursive: true, force: true })
  }
  return folder
}

/** `/` answers with the version. */
export const productFiles = (version: string): Record<string, string> => ({
  ...FILES,
  'version.js': `export const version = '${version}'\n`,
})

/** Writes the project, or another version of it. */
export function writeProduct(project: string, version: string): void {
  if (!existsSync(join(project, 'node_modules')))
    execFileSync('cp', ['--archive', `${prepareProduct()}/.`, project])
  writeFiles(project, productFiles(version))
}

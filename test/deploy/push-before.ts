/** A step of `npm run test:push`: Knex migrates PostgreSQL by `push.before`, under the shipped units. */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { parseDocument } from 'yaml'
import { watch } from '../contract/releases/fleet.ts'
import type { Outcome } from '../helpers/aries.ts'
import { copyKnex, KNEX_COMMAND, KNEX_RELEASES } from '../helpers/knex-project.ts'
import { writeFiles } from '../helpers/write-files.ts'

interface Shop {
  readonly project: string
  readonly run: (...args: string[]) => Promise<Outcome>
  /** The address of a front. */
  readonly host: string
}

/** The machines need `SHOP_DATABASE`. Leaves the project as it was. */
export async function pushMigrations(t: Test, { project, run, host }: Shop): Promise<void> {
  const original = readFileSync(join(project, 'config/aries.yaml'), 'utf8')
  const config = parseDocument(original)
  config.setIn(['push', 'before'], KNEX_COMMAND)
  config.addIn(['routes'], { path: '/products', task: '../tasks/products.mjs' })
  copyKnex(project)
  writeFiles(project, { ...KNEX_RELEASES.table, 'config/aries.yaml': String(config) })
  t.match(await run('push', '--trial', '0'), { code: 0, stderr: 'Batch 1 run' })
  const stop = watch(80, ['/products'], 50, host)
  writeFiles(project, KNEX_RELEASES.column)
  t.match(await run('push', '--trial', '4s'), { code: 0, stderr: 'Batch 2 run' })
  writeFiles(project, KNEX_RELEASES.failing)
  t.match(await run('push'), { code: 1, stderr: /"prodcuts" does not exist.*is refused/s })
  t.same(await stop(), ['tea', 'tea 3'], 'no request to the table fails')
  t.match((await run('jobs', '--all')).stdout, KNEX_COMMAND)
  for (const path of ['node_modules', 'migrations', 'knexfile.cjs', 'tasks/products.mjs'])
    rmSync(join(project, path), { recursive: true })
  writeFiles(project, { 'config/aries.yaml': original })
  t.match(await run('push', '--trial', '0', '--yes'), { code: 0 })
}

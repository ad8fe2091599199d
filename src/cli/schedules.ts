import { PAST_RUN_COLUMNS, SCHEDULE_COLUMNS } from '../admin/schedule-text.ts'
import { table } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { withClient } from './admin/client.ts'
import { nameCluster } from './admin/which-cluster.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

/** Without a name, so many runs of each schedule are shown. */
const RUNS_SHOWN = 3

export async function schedules(
  name: string | undefined,
  options: ReadOptions & { readonly run?: boolean },
): Promise<void> {
  if (options.run) return runNow(name, options)
  const all = await withClient(options, (client) => client.call('schedules'))
  const shown = all.filter((each) => each.name === (name ?? each.name))
  if (name !== undefined && shown.length === 0) {
    const known = all.map((each) => each.name).join(', ') || 'none'
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      `there is no schedule "${name}"; the configuration has ${known}`,
    )
  }
  if (options.json) return printJson(shown)
  if (shown.length === 0) return print('the configuration has no schedules')
  const runs = shown.flatMap((each) =>
    'runs' in each
      ? each.runs
          .slice(0, name ? undefined : RUNS_SHOWN)
          .map((run) => ({ ...run, name: each.name }))
      : [],
  )
  const columns = SCHEDULE_COLUMNS.filter(
    ({ title }) => title !== 'WORKER' || shown.some((each) => 'key' in each),
  )
  print(table(columns, shown))
  if (runs.length > 0) print(`\n${table(PAST_RUN_COLUMNS, runs)}`)
}

async function runNow(name: string | undefined, options: ReadOptions): Promise<void> {
  if (name === undefined)
    throw new AriesError(
      'ARIES_E_USAGE',
      '--run needs the name of a schedule, as in `aries schedules nightly --run`',
    )
  const job = await withClient(options, async (client) => {
    await nameCluster(client, options)
    return client.call('runschedule', { name })
  })
  if (options.json) printJson(job)
  else
    print(`${name} has started on ${job.node}; \`aries logs ${job.id} --follow\` shows its output`)
}

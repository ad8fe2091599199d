/** The results of the benchmark `availability` for a sick machine. */
import type { SickEvent, SickRow } from '../../../loadtest/availability/sick-machine.ts'
import { markdownTable } from '../../reference/pages/markdown.ts'
import { cellOf, originsOf, Results, whole } from './published.ts'

const FAULTS: Record<SickEvent, string> = {
  mtu: 'large packets vanish',
  disk: 'a file that the application needs is missing',
  delay: 'each packet takes 200 ms',
  flap: 'its link is down for 2 s of every 7',
  loss: 'a fifth of the packets is lost',
}

const tenths = (value: number): string => value.toFixed(1)

export function sicknessParts(folder: string): Record<string, string[]> {
  const results = new Results<SickRow>(folder, 'availability')
  const found = Object.entries(FAULTS).map(([event, title]) => {
    const of = (system: string) =>
      results.newest(
        `the fault ${event} for ${system}`,
        (row) => row.part === 'sickness' && row.event === event && row.system === system,
      )
    return { title, leaves: of('lan'), stays: of('lan, warn') }
  })
  const head = ['fault', 'named after', 'outage seconds', 'WebSockets closed']
  const table = markdownTable(
    [...head, 'failed or late after 15 s', 'the same with `sickMembers: warn`'],
    found.map(({ title, leaves: { row }, stays }) => [
      title,
      cellOf(row, 'namedMs', (ms) => tenths(ms / 1_000), 's'),
      cellOf(row, 'outageSeconds', tenths),
      cellOf(row, 'closed', whole),
      cellOf(row, 'badPercent', tenths, '%'),
      cellOf(stays.row, 'badPercent', tenths, '%'),
    ]),
  )
  const reports = found.flatMap(({ leaves, stays }) => [leaves.report, stays.report])
  return { sickness: [table, originsOf(reports)] }
}

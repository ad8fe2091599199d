/** The figures of `long-answers --reboot`. */
import { figuresTable } from '../../reference/pages/markdown.ts'
import { originsOf, Results, whole } from './published.ts'

type Row = Partial<Record<'answers' | 'bad' | 'requests' | 'failed' | 'slowestMs', number>>

export function rebootParts(folder: string): string[] {
  const { reports: all } = new Results<Row>(folder, 'long-answers')
  const reports = all.filter(({ command }) => command.includes('--reboot'))
  const rows = reports.map(({ command, rows: own }) => {
    const valuesOf = (key: keyof Row): number[] => own.map((row) => row[key] ?? 0)
    const sums = (['answers', 'bad', 'requests', 'failed'] as const).map((key) =>
      valuesOf(key).reduce((sum, value) => sum + value),
    )
    const network = /--network (\S+)/.exec(command)?.[1]?.replaceAll(',', ', ') ?? 'plain'
    return [network, ...[...sums, Math.max(...valuesOf('slowestMs'))].map(whole)]
  })
  const titles = ['network', 'long answers', 'not whole', 'short requests', 'failed', 'slowest, ms']
  return [figuresTable([titles, ...rows]), originsOf(reports)]
}

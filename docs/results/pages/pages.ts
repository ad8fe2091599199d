/** Pages that people write, with parts between `<!-- generated: NAME -->` and `<!-- end -->` that come from docs/figures. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { BENCHMARKS, CHECKS } from '../../../loadtest/list.ts'
import type { GeneratedFile } from '../../generated.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { networkParts } from './availability.ts'
import { balancingParts } from './balancing.ts'
import { killedParts, otherParts, peersParts } from './comparison.ts'
import { brokenMoveParts, handoverParts } from './handover.ts'
import { overloadParts } from './overload.ts'
import { plainTables } from './plain-tables.ts'
import { promisesTable } from './promises.ts'
import { rebootParts } from './reboot-answers.ts'
import { siteParts } from './site.ts'
import { yearParts } from './year.ts'

/** The paragraphs of each part, by its name. */
type Parts = Readonly<Record<string, readonly string[]>>

const ROOT = join(import.meta.dirname, '../../..')

export function figureFiles(folder = join(ROOT, 'docs/figures')): GeneratedFile[] {
  const site = siteParts(folder)
  const { svg, ...balancing } = balancingParts(folder)
  const overload = overloadParts(folder)
  const benchmarks = BENCHMARKS.map(({ name, about, minutes }) => [
    `\`${name}\``,
    about,
    `${minutes}`,
  ])
  const checks = CHECKS.map(({ name, about }) => [`\`${name}\``, about])
  return [
    filled('README.md', { results: [promisesTable(folder)] }),
    filled('docs/results/comparison.md', {
      site: site.table,
      commands: plainTables(folder, 'commands'),
      idle: plainTables(folder, 'idle'),
      peers: peersParts(folder),
      others: otherParts(folder),
    }),
    filled('docs/results/fronts.md', {
      troubles: plainTables(folder, 'troubles'),
      tasks: plainTables(folder, 'first-tasks'),
    }),
    { file: join(ROOT, 'docs/results/restart.svg'), text: site.svg },
    filled('docs/results/memory.md', {
      keys: plainTables(folder, 'keys', (rows) => [rows[0]!, rows.at(-1)!]),
      sleepers: plainTables(folder, 'sleepers'),
      growth: plainTables(folder, 'growth'),
    }),
    filled('docs/results/scaling.md', {
      sizing: plainTables(folder, 'sizing'),
      ceiling: plainTables(folder, 'ceiling'),
      backup: plainTables(folder, 'backup'),
      hosts: plainTables(folder, 'hosts'),
      copies: plainTables(folder, 'copies'),
      page: plainTables(folder, 'page'),
      unequal: plainTables(folder, 'unequal'),
      processes: plainTables(folder, 'processes'),
      scaling: plainTables(folder, 'scaling'),
    }),
    filled('docs/results/availability.md', {
      ...yearParts(folder),
      networks: networkParts(folder),
      push: plainTables(folder, 'push'),
      handover: handoverParts(folder),
      broken: brokenMoveParts(folder),
      killed: killedParts(folder),
      outage: plainTables(folder, 'outage'),
    }),
    filled('docs/results/ssh.md', { times: plainTables(folder, 'ssh') }),
    filled('docs/results/running-work.md', {
      answers: plainTables(folder, 'long-answers'),
      reboot: rebootParts(folder),
      hocuspocus: plainTables(folder, 'hocuspocus'),
    }),
    filled('docs/results/balancing.md', balancing),
    { file: join(ROOT, 'docs/results/balancing.svg'), text: svg },
    filled('docs/results/overload.md', { results: overload.results }),
    { file: join(ROOT, 'docs/results/overload.svg'), text: overload.svg },
    filled('docs/internals/benchmarks.md', {
      list: [
        figuresTable([['benchmark', 'measures', 'minutes'], ...benchmarks]),
        figuresTable([['check', 'what it does'], ...checks]),
      ],
    }),
  ]
}

function filled(page: string, parts: Parts): GeneratedFile {
  const file = join(ROOT, page)
  let text = readFileSync(file, 'utf8')
  for (const [name, paragraphs] of Object.entries(parts)) {
    const mark = `<!-- generated: ${name} -->`
    const part = new RegExp(`(?<=${mark})(?:(?!<!-- generated).)*?(?=<!-- end -->)`, 's')
    if (!part.test(text)) throw new Error(`${page} needs ${mark}, and <!-- end --> after it`)
    text = text.replace(part, () => ['', ...paragraphs, ''].join('\n\n'))
  }
  return { file, text }
}

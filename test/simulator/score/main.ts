/** `npm run score`: lists the simulated situations in which the checkout is worse than the last release. */
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, constants, tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { countOption, jsonOption, listOption, wholeNumber } from '../../../loadtest/options.ts'
import { LAST_RELEASE, ROOT } from '../../promises/releases.ts'
import { choose } from './choice.ts'
import { compare, FALSE_ALARM_CHANCE_MAX, SECOND_ROUND_FACTOR } from './compare.ts'
import { EXCEPTIONS } from './exceptions.ts'
import { reportOf } from './report.ts'
import { Side } from './side.ts'
import { AREAS, type Area, type Listed, titleOf } from './situation.ts'
import { layOutTrees, type Trees } from './trees.ts'

/** With fewer seeds, even a situation that is worse on each of them might pass. */
const SEEDS_MIN = 5
/** Drawn seeds lie above those of the tests and the results, with which rules were found. */
const FRESH = { from: 10_000_000, to: 400_000_000 }
const PROGRESS_INTERVAL_MS = 5_000

interface Options {
  readonly against: string
  readonly area?: Area[]
  readonly seeds: number
  readonly from?: number
  readonly threads: number
  readonly all?: true
  readonly list?: true
  readonly json?: string
}

const program: Command = new Command('npm run score --')
  .description(
    'Run the simulated situations with the last release and with the checkout on the same fresh seeds, and list what is worse beyond chance.',
  )
  .argument('[text...]', 'run only the situations whose titles contain one of these')
  .addOption(listOption('--area', 'run only these areas', AREAS))
  .option('--against <commit>', 'the commit to compare with', LAST_RELEASE.version)
  .addOption(
    countOption(
      '--seeds <n>',
      `seeds for each situation; a suspect gets ${SECOND_ROUND_FACTOR} times as many more`,
      30,
    ),
  )
  .option('--from <seed>', 'the first seed, to repeat a run (default: drawn)', wholeNumber)
  .addOption(countOption('--threads <n>', 'how many seeds run at a time', availableParallelism()))
  .option('--all', 'print every score')
  .option('--list', 'print the titles of the situations, and run none')
  .addOption(jsonOption())
  .addHelpText(
    'after',
    `
The exit code is 1 if a score is worse, or if a situation fails or cannot be compared.
Equally good code is called worse in at most one run of ${1 / FALSE_ALARM_CHANCE_MAX}.

Examples:
  npm run score -- --area overload --against HEAD     scores the changes that are not committed
  npm run score -- "hot keys" --seeds 100 --all       looks closely at one situation`,
  )
  .parse()
const options = program.opts<Options>()
const { against, seeds, from = randomInt(FRESH.from, FRESH.to) } = options
if (seeds < SEEDS_MIN) program.error(`error: --seeds must be at least ${SEEDS_MIN} to show a loss`)
if (from > FRESH.to) program.error(`error: --from must be at most ${FRESH.to}`)

const commit = commitOf(against === LAST_RELEASE.version ? LAST_RELEASE.commit : against)
const exceptions = Object.entries(EXCEPTIONS).find(([key]) => commit.startsWith(key))?.[1] ?? {}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]))
}
const work = realpathSync(mkdtempSync(join(tmpdir(), 'aries-score-')))
process.on('exit', () => rmSync(work, { recursive: true, force: true, maxRetries: 5 }))
const trees = layOut()
const lanes = Array.from({ length: options.threads }, () => ({
  release: new Side(trees.release),
  checkout: new Side(trees.checkout),
}))

const original = new Side(trees.original)
const areas = AREAS.filter((area) => options.area?.includes(area) ?? true)
const choice = await choose({ ...lanes[0]!, original }, areas, program.args)
await original.close()
const titles = [...choice.situations.map(titleOf), ...choice.gaps.map(({ title }) => title)]
const unknown = program.args.find((text) => !titles.some((title) => title.includes(text)))
if (unknown !== undefined) {
  for (const { title, text } of choice.gaps) console.error(`${title}: ${text}`)
  program.error(`error: no situation that can run has "${unknown}" in its title; see --list`)
}

let shownMs = performance.now()
if (options.list) for (const title of titles) console.log(title)
else await score()
await Promise.all(lanes.flatMap(({ release, checkout }) => [release.close(), checkout.close()]))

async function score(): Promise<void> {
  console.log(
    `The checkout beside ${against}. To repeat the seeds, add: --against ${commit.slice(0, 8)} --from ${from} --seeds ${seeds}`,
  )
  const compared = await compare(choice.situations, { lanes, from, seeds, onProgress })
  const comparison = { rows: compared.rows, gaps: [...choice.gaps, ...compared.gaps] }
  const { lines, passes } = reportOf(comparison, { ...exceptions, showsAll: options.all ?? false })
  for (const line of lines) console.log(line)
  if (options.json !== undefined) {
    const all = { commit, from, seeds, passes, ...comparison }
    writeFileSync(options.json, `${JSON.stringify(all, null, 2)}\n`)
  }
  process.exitCode = passes ? 0 : 1
}

function onProgress(done: number, all: number, situation: Listed): void {
  if (performance.now() - shownMs < PROGRESS_INTERVAL_MS) return
  shownMs = performance.now()
  console.error(`${done} of ${all} seeds of this round; ${titleOf(situation)}`)
}

function commitOf(name: string): string {
  const args = ['rev-parse', '--verify', '--quiet', '--end-of-options', `${name}^{commit}`]
  const { status, stdout } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' })
  if (status === 0) return stdout.trim()
  program.error(
    `error: git does not have the commit "${name}". A shallow clone needs \`git fetch --unshallow\``,
  )
}

function layOut(): Trees {
  try {
    return layOutTrees(work, commit, exceptions)
  } catch (error) {
    program.error(`error: ${(error as Error).message}`)
  }
}

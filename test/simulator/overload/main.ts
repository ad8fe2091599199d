/** `node test/simulator/overload/main.ts`: prints how well a latency target holds in each simulated situation. */
import { Command, Option } from 'commander'
import { countOption } from '../../../loadtest/options.ts'
import { CASE_NAMES, distributionsOf, MEASURED_CASE_NAMES } from './cases.ts'
import type { Scene } from './run.ts'

const program = new Command('node test/simulator/overload/main.ts')
  .description('Simulate a latency target, and print the distribution of each score in percent.')
  .argument('[text]', 'run only the situations whose names contain it')
  .addOption(countOption('--seeds <n>', 'how many seeds to run', 100))
  .addOption(countOption('--from <seed>', 'the first seed', 1))
  .addOption(
    new Option(
      '--sees <how>',
      'the waits are measured: by pools and workers, or for a capacity',
    ).choices(['reports', 'capacity']),
  )
  .parse()
const { seeds, from, sees } = program.opts<{ seeds: number; from: number; sees?: Scene['sees'] }>()
const known = sees ? [...CASE_NAMES, ...MEASURED_CASE_NAMES] : CASE_NAMES
const names = known.filter((name) => name.includes(program.args[0] ?? ''))
if (names.length === 0) program.error(`there is no such situation: ${known.join('; ')}`)

console.log(
  '| situation | median, mean and 5th percentile, in % (seeds that reach 90 %) |\n| --- | --- |',
)
for (const name of names) {
  const texts = distributionsOf(name, from, seeds, sees).map(
    ({ score, median, mean, p5, good }) =>
      `${score} ${[median, mean, p5].map((share) => Math.floor(1_000 * share + 1e-9) / 10).join(', ')} (${Math.round(good * seeds)})`,
  )
  console.log(`| ${name} | ${texts.join('; ')} |`)
}

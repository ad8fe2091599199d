/** `node test/unused/main.ts`: the settings, commands, error codes and exported names that no test of the contract uses. */
import { Command } from 'commander'
import { EXCUSED } from './excused.ts'
import { gaps } from './uses.ts'

const { json } = new Command('node test/unused/main.ts --')
  .description(
    'Names the settings, commands, error codes and exported names that test/contract/ does not use.\n' +
      'Fails unless test/unused/excused.ts lists exactly these.',
  )
  .option('--json', 'print JSON')
  .parse()
  .opts<{ json?: boolean }>()

const { all, unused, missing, needless } = gaps()
if (json) console.log(JSON.stringify({ offered: all.length, unused, missing, needless }))
else {
  for (const name of unused)
    console.log(`${name}: ${EXCUSED[name] ?? 'NEEDS A TEST in test/contract/'}`)
  for (const name of needless) console.log(`${name}: TAKE IT OUT of test/unused/excused.ts`)
  console.log(`The contract uses ${all.length - unused.length} of ${all.length}.`)
}
process.exitCode = missing.length + needless.length > 0 ? 1 : 0

/**
 * `npm test`: runs each quick test file once. With arguments it runs all files whose path contains one of them, long ones
 * too. `--macos` runs them under `helpers/macos.cjs`. Its verdicts go to the record, so the full run need not repeat them.
 */
import { accessSync, constants, mkdirSync } from 'node:fs'
import t from 'tap'
import { AS_MACOS } from './helpers/platform.ts'
import { Inputs } from './run/inputs.ts'
import { RECORD_FOLDER } from './run/record.ts'
import { LONG_JOBS, QUICK_JOBS, Runner } from './run/runner.ts'
import { aloneFirst, isQuick, testFiles, unitsOf } from './run/units.ts'

const args = process.argv.slice(2)
const parts = args.filter((arg) => arg !== '--macos')
const files = testFiles().filter((file) =>
  parts.length > 0 ? parts.some((part) => file.includes(part)) : isQuick(file),
)
if (files.length === 0) t.fail(`no test file has ${parts.join(' or ')} in its path`)

/** The tests also run without git, and for a user without a home. */
function inputsIfRecordable(): Inputs | undefined {
  try {
    mkdirSync(RECORD_FOLDER, { recursive: true })
    accessSync(RECORD_FOLDER, constants.W_OK)
    return new Inputs()
  } catch (error) {
    t.comment(`the verdicts are not recorded: ${(error as Error).message}`)
    return undefined
  }
}

const units = unitsOf(files, args.includes('--macos') ? AS_MACOS : undefined)
const jobs = files.every(isQuick) ? QUICK_JOBS : LONG_JOBS
await new Runner({ jobs, inputs: inputsIfRecordable() }).run(aloneFirst(units))

/** The scheduled command. All machines write to the same file, so no bad network hides a run. */
import { appendFileSync } from 'node:fs'

appendFileSync(`${process.env.RECORDS}/runs.log`, `${process.env.ARIES_DUE_AT}\n`)

import { readFileSync } from 'node:fs'
import { answer as ofRelease } from './release.js'

/** Throws if the disk of this machine has lost a file that the programs need. */
export function answer(key) {
  readFileSync(process.env.LOCAL_FILE)
  return ofRelease(key)
}

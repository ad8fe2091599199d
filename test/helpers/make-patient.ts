/** For tests that start members from a file of their own, and not by `TestCluster`. */
import { readFileSync, writeFileSync } from 'node:fs'
import { parseDocument } from 'yaml'
import { PATIENT, withHeuristics } from './cluster.ts'

/** Adds the settings that a `TestCluster` has by default to a configuration file, unless the file sets them itself. */
export function makePatient(file: string): void {
  const document = parseDocument(readFileSync(file, 'utf8'))
  const add = (path: readonly string[], value: unknown): void => {
    if (typeof value === 'object')
      for (const [key, each] of Object.entries(value!)) add([...path, key], each)
    else if (!document.hasIn(path)) document.setIn(path, value)
  }
  add([], withHeuristics('none', PATIENT))
  writeFileSync(file, document.toString({ lineWidth: 0 }))
}

/** Follows a test file to the modules of the tests and benchmarks that it uses. */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** A module that a file imports, or starts as a program. */
const MODULE = /'(\.\.?\/[\w./-]+\.ts)'/g

/** Hundreds of tests reach the same helpers. */
const modules = new Map<string, { readonly text: string; readonly named: readonly string[] }>()

/** The text of the file, and of each module outside `src/` and `docs/` that it names, however indirectly. */
export function textsOf(file: string): string[] {
  const files = new Set([file])
  // The loop also visits files that are added during it.
  for (const each of files) {
    if (!modules.has(each)) {
      const text = readFileSync(each, 'utf8')
      const named = Array.from(text.matchAll(MODULE), ([, path]) => join(dirname(each), path!))
      modules.set(each, {
        text,
        named: named.filter((n) => !/^(src|docs)\//.test(n) && existsSync(n)),
      })
    }
    for (const named of modules.get(each)!.named) files.add(named)
  }
  return Array.from(files, (each) => modules.get(each)!.text)
}

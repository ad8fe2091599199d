/** The kinds of workers that chaos runs and the search "once" write to. Each keeps a list of numbers. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The class of the Durable Objects project. */
export const PROJECT = 'Journal'

/** The classes of `fixtures/list.ts`: every combination of these words. */
export const CLASSES = [
  ['turns', 'interleaving'],
  ['-strict', '-relaxed'],
  ['-state', '-sql', '-both'],
  ['', '-standby'],
].reduce((names, words) => names.flatMap((name) => words.map((word) => name + word)))

export function fixture(name: string): string {
  return fileURLToPath(new URL(`./fixtures/${name}`, import.meta.url))
}

let options: ReturnType<typeof writeClasses> | undefined

/** Routes and settings for a cluster. */
export function lists(): ReturnType<typeof writeClasses> {
  options ??= writeClasses()
  return options
}

/** Writes a module for each class, because a class has the name of its file. */
function writeClasses() {
  const folder = mkdtempSync(join(tmpdir(), 'aries-lists-'))
  process.once('exit', () => rmSync(folder, { recursive: true }))
  const routes = CLASSES.map((name) => {
    const worker = join(folder, `${name}.mjs`)
    const text = `import { listClass } from ${JSON.stringify(fixture('list.ts'))}`
    writeFileSync(worker, `${text}\nexport default listClass('${name}')\n`)
    return { path: `/${name}/:key`, worker }
  })
  const standbys = CLASSES.filter((name) => name.endsWith('standby'))
  const classes = Object.fromEntries(standbys.map((name) => [name, { standby: 1 }]))
  return {
    routes: [...routes, { path: '/caller', task: fixture('caller.ts') }],
    config: {
      cloudflare: fixture('project'),
      classes: { ...classes, [PROJECT]: { sessions: 'durable' } },
    },
  }
}

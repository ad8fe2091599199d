import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Test } from 'tap'

const REPO = join(import.meta.dirname, '../..')

/** A function that does something else than it should. A simulation has to find it. */
export interface Bug {
  /** The effect of the bug. */
  readonly name: string
  /** Below `src`. */
  readonly file: string
  /** A function of the file, or a method: `Class.method`, `Class.#method`. */
  readonly in: string
  /**
   * An arrow function in JavaScript that runs in its place, with the same `this` and the names of the file. Its first
   * argument is the original function, the others are those of the call.
   */
  readonly instead: string
  /** It is found within so many seeds; `walk`: by the exhaustive walk. */
  readonly seeds: number | 'walk'
  /** The first of them: where it was found last. Another change of the sources moves it. */
  readonly from?: number
}

/** The file with the bug. Throws if the file in `folder` does not have the function exactly once. */
export function planted({ file, in: place, instead }: Bug, folder = REPO): string {
  const source = readFileSync(join(folder, 'src', file), 'utf8')
  const [name = '', className] = place.split('.').toReversed()
  // As the formatter writes it: a class ends with the first brace that has no indent.
  const scope = className ? new RegExp(`^[\\w ]*class ${className}\\b.*?\n}`, 'ms') : /.*/s
  const code = scope.exec(source)?.[0] ?? ''
  const modifiers = className ? '  (?:override |async )*' : '(?:export )?(?:async )?function '
  const head = new RegExp(`^(${modifiers})${name}(?=[(<])`, 'gm')
  const count = code.match(head)?.length ?? 0
  if (count !== 1) throw new Error(`${file} has ${count} functions ${place}, not one`)
  const original = `${name}Original`
  const call = className ? `(...args) => this.${original}(...args)` : original
  const spoilt = code.replace(head, (_, before: string) => {
    const bug = `${before}${name}(...args) { return (${instead})(${call}, ...args) }`
    return `${bug}\n${before.replace('export ', '')}${original}`
  })
  return source.replace(code, () => spoilt)
}

/** Tries the bugs, two at a time; each has to be reported by a violation that `report` matches. */
export async function findAll(
  t: Test,
  bugs: readonly Bug[],
  init: { readonly area: string; readonly report: RegExp },
): Promise<void> {
  const queue = [...bugs]
  const folder = t.testdir({ a: {}, b: {} })
  const work = async (name: string): Promise<void> => {
    const copy = copySources(join(folder, name))
    t.same(await simulate(copy, { seeds: 1 }, init.area), [], 'nothing is found without a bug')
    for (let bug = queue.shift(); bug; bug = queue.shift()) {
      const violations = await spoilt(copy, bug, () => simulate(copy, bug, init.area))
      const found = violations.find((violation) => init.report.test(violation))
      t.ok(found, `${bug.file}: ${bug.name}`)
      if (found) t.comment(found)
    }
  }
  await Promise.all([work('a'), work('b')])
}

/** A copy of the sources to spoil. */
function copySources(folder: string): string {
  for (const part of ['src', 'test/simulator', 'loadtest/balance']) {
    cpSync(join(REPO, part), join(folder, part), { recursive: true })
  }
  cpSync(join(REPO, 'package.json'), join(folder, 'package.json'))
  symlinkSync(join(REPO, 'node_modules'), join(folder, 'node_modules'))
  return folder
}

/** Runs while the bug is in the copy. */
async function spoilt<T>(folder: string, bug: Bug, run: () => Promise<T>): Promise<T> {
  const file = join(folder, 'src', bug.file)
  const sound = readFileSync(file, 'utf8')
  writeFileSync(file, planted(bug, folder))
  try {
    return await run()
  } finally {
    writeFileSync(file, sound)
  }
}

/** The violations of the first seed that has any; a thread of its own loads the spoilt sources. */
async function simulate(
  folder: string,
  { seeds, from = 1 }: Pick<Bug, 'seeds' | 'from'>,
  area: string,
): Promise<readonly string[]> {
  if (seeds === 'walk') return walkThrough(folder, area)
  const file = pathToFileURL(join(folder, 'test/simulator/seeds.ts')).href
  const { runSeeds } = (await import(file)) as typeof import('../simulator/seeds.ts')
  let found: readonly string[] = []
  await runSeeds({ area, quick: false, from, seeds, threads: 1 }, (seed, { violations }) => {
    found = violations.map((violation) => `${violation} (seed ${seed})`)
    return found.length === 0
  })
  return found
}

/** What the walk through the spoilt sources prints. */
async function walkThrough(folder: string, area: string): Promise<readonly string[]> {
  const args = ['test/simulator/main.ts', '--area', area, '--exhaustive']
  const env = { ...process.env, NODE_OPTIONS: '' }
  const child = spawn(process.execPath, args, { cwd: folder, env })
  let text = ''
  child.stdout.setEncoding('utf8').on('data', (piece: string) => {
    text += piece
  })
  await once(child, 'close')
  return text.split('\n').map((line) => line.trim())
}

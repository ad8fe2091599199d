import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Test } from 'tap'

const REPO = join(import.meta.dirname, '../..')
/** Each change of the sources draws all seeds anew. The rarest bugs show in one of several hundred. */
const SEEDS_MAX = 5_000

interface Search {
  readonly area: string
  /** Matches the violations that count. */
  readonly report: RegExp
  readonly seedsMax?: number
}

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
  /** The exhaustive walk finds it, and random seeds do not. */
  readonly needsWalk?: true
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
export async function findAll(t: Test, bugs: readonly Bug[], search: Search): Promise<void> {
  const queue = [...bugs]
  const folder = t.testdir({ a: {}, b: {} })
  const work = async (name: string): Promise<void> => {
    const copy = copySources(join(folder, name))
    for (let bug = queue.shift(); bug; bug = queue.shift()) {
      const find = bug.needsWalk ? walkThrough : searchSeeds
      const found = await spoilt(copy, bug, () => find(copy, search))
      t.ok(found, `${bug.file}: ${bug.name}`)
      if (found) t.comment(found)
    }
  }
  await Promise.all([work('a'), work('b')])
}

/** A copy of the sources to spoil. */
function copySources(folder: string): string {
  for (const part of ['src', 'test/simulator', 'test/placement/loads.ts', 'loadtest/balance']) {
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

/** The violation of the first seed that fails with the bug, and passes without it. */
async function searchSeeds(folder: string, search: Search): Promise<string | undefined> {
  const { seedsMax = SEEDS_MAX } = search
  for (let from = 1; from <= seedsMax;) {
    const found = await firstFailure(folder, search, from, seedsMax)
    if (found === undefined) break
    const { seed, violation } = found
    if (!(await firstFailure(REPO, search, seed, seed))) return `${violation} (seed ${seed})`
    from = seed + 1
  }
  return undefined
}

/** A thread of its own loads the sources in `folder`. */
async function firstFailure(folder: string, { area, report }: Search, from: number, to: number) {
  const file = pathToFileURL(join(folder, 'test/simulator/seeds.ts')).href
  const { runSeeds } = (await import(file)) as typeof import('../simulator/seeds.ts')
  let found: { seed: number; violation: string } | undefined
  const seeds = to - from + 1
  await runSeeds({ area, quick: false, from, seeds, threads: 1 }, (seed, { violations }) => {
    const violation = violations.find((each) => report.test(each))
    if (violation !== undefined) found = { seed, violation }
    return found === undefined
  })
  return found
}

/** The violation that the walk through the spoilt sources prints. */
async function walkThrough(folder: string, { area, report }: Search): Promise<string | undefined> {
  const args = ['test/simulator/main.ts', '--area', area, '--exhaustive']
  const env = { ...process.env, NODE_OPTIONS: '' }
  const child = spawn(process.execPath, args, { cwd: folder, env })
  let text = ''
  child.stdout.setEncoding('utf8').on('data', (piece: string) => {
    text += piece
  })
  await once(child, 'close')
  return text
    .split('\n')
    .map((line) => line.trim())
    .find((line) => report.test(line))
}

/** What the verdict of a unit depends on. A unit that has passed need not run again while its inputs are the same. */
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { textsOf } from '../modules.ts'

/**
 * The parts of the checkout that count only for the units that name them. Every other file counts for all units,
 * because a needless run costs less than a missed run.
 */
const AREAS = {
  manual: {
    has: /^docs\/|^[^/]+\.md$/,
    isNamedBy: /['"`](\.\.\/)*(docs\/|[A-Z]+\.md(?!':))|ROOT, 'docs'|'pack'/,
  },
  tests: { has: /^test\/.*\.test\.ts$/, isNamedBy: /\.test\.ts['"`]|\{test,/ },
  promises: { has: /^test\/promises\//, isNamedBy: /\bpromises\/|test\/promises\b|\{test,/ },
  benchmarks: { has: /^loadtest\//, isNamedBy: /\bloadtest\b|docs\/[\w/-]+\.ts/ },
}
export type Area = keyof typeof AREAS
const AREA_NAMES = Object.keys(AREAS) as Area[]

const COMMENT = /^ *(\/\/|\/?\*).*/gm
/** Says which packages are installed, which the lock file does not. */
const INSTALLED = 'node_modules/.package-lock.json'
/** Variables that change what a test does. Tap's own runner sets `NODE_OPTIONS`, which no unit inherits. */
const SWITCHES = Object.entries(process.env)
  .filter(([name]) => name.startsWith('ARIES_') && name !== 'ARIES_TEST_RECORD')
  .toSorted(([a], [b]) => a.localeCompare(b))

interface Reader {
  readonly reads: readonly Area[]
  readonly file?: string
  readonly env?: NodeJS.ProcessEnv
}

export function areasReadBy(file: string): Area[] {
  const code = `${file}\n${textsOf(file).join('\n').replace(COMMENT, '')}`
  return AREA_NAMES.filter((area) => AREAS[area].isNamedBy.test(code))
}

interface File {
  /** Differs after each write, also after one that restores the content. */
  readonly stamp: string
  readonly content: string
}

/** The files of the working tree at one moment. */
export class Inputs {
  readonly #files = new Map<string, File>()
  readonly #areas = new Map<Area | undefined, File>()

  /** `earlier` saves reading the files that have not been written since. */
  constructor(earlier?: Inputs) {
    const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard']
    const names = execFileSync('git', list, { encoding: 'utf8', stdio: 'pipe' }).split('\0')
    const known = earlier ? earlier.#files : new Map<string, File>()
    for (const name of [...names.toSorted(), INSTALLED]) {
      const stats = statSync(name, { throwIfNoEntry: false })
      if (!stats?.isFile()) continue
      const stamp = `${stats.ino} ${stats.mtimeMs} ${stats.size} ${stats.mode}`
      const last = known.get(name)
      const read = (): string => `${stats.mode & 0o100} ${hash('sha1', readFileSync(name))}`
      this.#files.set(name, last?.stamp === stamp ? last : { stamp, content: read() })
    }
    const areaOf = (name: string) => AREA_NAMES.find((area) => AREAS[area].has.test(name))
    for (const [area, files] of Map.groupBy(this.#files, ([name]) => areaOf(name))) {
      const sum = (part: keyof File): string =>
        hash('sha1', files.map(([name, file]) => `${name} ${file[part]}`).join('\n'))
      this.#areas.set(area, { stamp: sum('stamp'), content: sum('content') })
    }
  }

  /** A short text that differs whenever an input of the unit does. */
  of(unit: Reader): string {
    const node = [process.version, process.platform, process.arch]
    const all = [this.#partsOf(unit, 'content'), node, SWITCHES, unit.env]
    return hash('sha1', JSON.stringify(all)).slice(0, 16)
  }

  /** Whether nobody has written an input of the unit between `earlier` and this moment. */
  isUntouchedSince(earlier: Inputs, unit: Reader): boolean {
    return this.#partsOf(unit, 'stamp') === earlier.#partsOf(unit, 'stamp')
  }

  #partsOf({ reads, file = '' }: Reader, part: keyof File): string {
    const areas = [undefined, ...reads].map((area) => this.#areas.get(area))
    return [...areas, this.#files.get(file)].map((each) => each?.[part]).join()
  }
}

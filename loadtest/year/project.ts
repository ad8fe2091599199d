/** The project that is pushed: the programs, with the configuration of `files.ts`. */
import { createHash } from 'node:crypto'
import { cpSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Project as Files } from '../../src/setup/project.ts'
import { ROOT } from '../../test/docs/pages.ts'
import { writeFiles } from '../../test/helpers/write-files.ts'
import { configOf, filesOfSetUp, UPSTREAM, type Variant } from './files.ts'

/** The alarm of a reminder is due so long after its request. */
export const ALARM_MS = 100
const PACKAGES = ['express', 'socket.io', 'esbuild']

/** What `answer` does in a release. A trial catches `throws`, and cannot see wrong answers. */
const ANSWERS = {
  right: "'right'",
  wrong: "'wrong'",
  partlyWrong: "(String(key).endsWith('7') ? 'wrong' : 'right')",
  throws: "{ throw new Error('a bug') }",
}
export type Code = keyof typeof ANSWERS

export class Project {
  readonly folder: string
  #files: Files
  #variant: Variant
  #release = 0

  constructor(folder: string, hosts: readonly string[], trial: string | undefined) {
    this.folder = folder
    this.#files = filesOfSetUp(hosts)
    this.#variant = { offer: 1, hasCheck: true, trial }
    cpSync(join(import.meta.dirname, 'project'), folder, { recursive: true })
    for (const name of PACKAGES) copyPackage(name, ROOT, folder)
    const dependencies = Object.fromEntries(PACKAGES.map((name) => [name, '*']))
    const wrangler = {
      name: 'shop',
      main: 'reminders.js',
      compatibility_date: '2026-01-01',
      vars: { WEBHOOK: `${UPSTREAM}/reminded`, ALARM_MS },
      durable_objects: { bindings: [{ name: 'REMINDERS', class_name: 'Reminders' }] },
      migrations: [{ tag: 'v1', new_sqlite_classes: ['Reminders'] }],
    }
    writeFiles(folder, {
      'package.json': JSON.stringify({ type: 'module', dependencies }),
      'wrangler.json': JSON.stringify(wrangler),
    })
    this.changeCode()
    this.#vary({})
  }

  get clusterFile(): string {
    return this.#files.map.text
  }

  /** Changes the code of all programs, and builds the site with a script of another name. */
  changeCode(): void {
    this.#release++
    this.writeCode('right')
  }

  /** Gives the last change a fault, or takes the fault away. */
  writeCode(kind: Code): void {
    const code = `// Release ${this.#release}\nexport const answer = (key) => ${ANSWERS[kind]}\n`
    const script = `assets/index-${createHash('sha256').update(code).digest('hex').slice(0, 8)}.js`
    rmSync(join(this.folder, 'dist'), { recursive: true, force: true })
    writeFiles(this.folder, {
      'release.js': code,
      'dist/index.html': `<!doctype html><script type="module" src="/site/${script}"></script>\n`,
      [`dist/${script}`]: code.padEnd(20_000, '/'),
    })
  }

  /** Renames one route, and changes a header of a busy route. */
  changeRoutes(): void {
    this.#vary({ offer: this.#variant.offer + 1 })
  }

  /** Says whether the next pushes have a `push.check`. */
  setCheck(hasCheck: boolean): void {
    this.#vary({ hasCheck })
  }

  /** Takes an edit of `aries setup`. */
  edit(change: (files: Files) => Files): void {
    this.#files = change(this.#files)
    this.#vary({})
  }

  #vary(change: Partial<Variant>): void {
    this.#variant = { ...this.#variant, ...change }
    writeFiles(this.folder, {
      'config/aries.yaml': configOf(this.#files, this.#variant),
      'config/cluster.yaml': this.clusterFile,
    })
  }
}

/** Copies a package that the folder `from` can import, and all that the package needs, to the same place in the project. */
function copyPackage(name: string, from: string, project: string): void {
  const source = join(from, 'node_modules', name)
  if (!existsSync(source)) {
    // The package of another platform is not installed at all.
    if (from !== ROOT) copyPackage(name, join(from, '..'), project)
    return
  }
  const target = join(project, source.slice(ROOT.length))
  if (existsSync(target)) return
  const isOwn = (path: string): boolean => path !== join(source, 'node_modules')
  cpSync(source, target, { recursive: true, filter: isOwn })
  const { dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(source, 'package.json'), 'utf8'),
  ) as Record<string, object | undefined>
  for (const each of Object.keys({ ...dependencies, ...optionalDependencies })) {
    copyPackage(each, source, project)
  }
}

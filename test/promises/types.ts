/** What compiles with the declarations of the last release compiles with today's, unless an upgrade step names it. */
import { globSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Test } from 'tap'
import { isNamedInSteps } from './changelog.ts'
import { type Build, read, run, write } from './releases.ts'

const COMPILER_OPTIONS = {
  module: 'nodenext',
  target: 'es2024',
  lib: ['es2024', 'esnext.disposable'],
  types: ['node'],
  strict: true,
  noEmit: true,
  skipLibCheck: true,
  allowImportingTsExtensions: true,
  moduleDetection: 'force',
}

const pagesOf = ({ folder }: Build): [page: string, text: string][] =>
  globSync(['README.md', 'docs/**/*.md'], { cwd: folder }).map((page) => [page, read(folder, page)])

/** The examples, the programs of the manual, and the tests and fixtures that need only the package. */
function* programsOf(release: Build): Generator<[file: string, text: string]> {
  const { folder, modules } = release
  for (const file of globSync(['workers/**/*.ts', 'test/**/*.ts'], { cwd: folder })) {
    const text = read(folder, file).replaceAll(
      /'(\.[^']*\/src\/[^']+)'/g,
      (whole, path: string) => {
        const source = join(dirname(file), path)
        const name = modules.find((each) => each.source === source)?.name
        return name || source.startsWith('src/worker/') ? `'${name ?? 'aries'}'` : whole
      },
    )
    const isProgram = text.includes("from 'aries") && !/from '\..*(src|helpers)\//.test(text)
    if (isProgram || file.startsWith('workers/')) yield [file, text]
  }
  for (const [page, text] of pagesOf(release)) {
    for (const [i, [, code]] of [...text.matchAll(/^```ts\n(.*?)^```/gms)].entries()) {
      const file = /^\/\/ (\S+\.ts)$/m.exec(code!)?.[1] ?? `${i + 1}.ts`
      if (code!.includes("from 'aries")) yield [`${page}/${file}`, code!]
    }
  }
}

/**
 * Small programs about each export: it exists, and has the members that it had, as far as the manual names them. Those
 * that guess its kind or its parameters wrongly do not compile with the release, and do not count.
 */
function* probesOf(release: Build): Generator<[file: string, text: string]> {
  const words = new Set(pagesOf(release).flatMap(([, text]) => text.match(/(?<=[`.])\w+/g) ?? []))
  yield ['words.ts', `export type Word = ${[...words].map((word) => `'${word}'`).join('|')}`]
  for (const { name, types } of release.modules) {
    const lists = /^export (?:type )?\{([^}]+)\}|^export (?:declare )?(?:abstract )?\w+ (\w+)/gm
    const exported = Array.from(read(release.folder, types).matchAll(lists)).flatMap(
      ([, list, one]) => (list ?? one)!.match(/\w+(?=\s*(,|$))/g) ?? [],
    )
    const keeps = (type: string): string => `import type * as now from '${name}'
      import type * as then from '${name.replace('aries', 'release')}'
      import type { Word } from '../words.ts'
      type Then = Extract<keyof ${type.replace('_', 'then')}, Word>
      export const lost: never = 0 as unknown as Exclude<Then, keyof ${type.replace('_', 'now')}>`
    for (const each of exported) {
      yield [`exports/${each}.ts`, `export type { ${each} } from '${name}'`]
      for (const [i, type] of [`_.${each}`, `_.${each}<any>`, `typeof _.${each}`].entries()) {
        yield [`members/${each}-${i}.ts`, keeps(type)]
      }
    }
  }
}

function install({ folder }: Build, to: string): void {
  for (const file of ['package.json', ...globSync('dist/**/*.d.ts', { cwd: folder })]) {
    write(join(to, file), read(folder, file))
  }
}

/** The errors of the files that have some. */
async function compile(project: string): Promise<Map<string, string>> {
  const { stdout } = await run('tsc', ['--singleThreaded'], { cwd: project }).catch(
    (error: Error & { stdout?: string }) =>
      error.stdout ? { stdout: error.stdout } : Promise.reject(error),
  )
  const errors = new Map<string, string>()
  for (const error of stdout.split(/\n(?=\S)/).filter((each) => each.trim() !== '')) {
    const file = error.split('(')[0]!
    errors.set(file, `${errors.get(file) ?? ''}${error}\n`)
  }
  return errors
}

export async function checkTypes(t: Test, release: Build, today: Build): Promise<void> {
  const programs = new Map([...programsOf(release), ...probesOf(release)])
  const compileWith = (
    build: Build,
    name: string,
    files: string[],
  ): Promise<Map<string, string>> => {
    const project = `${release.folder}-types-${name}`
    for (const [file, text] of programs) write(join(project, file), text)
    write(join(project, 'package.json'), '{ "type": "module" }')
    write(
      join(project, 'tsconfig.json'),
      JSON.stringify({ compilerOptions: COMPILER_OPTIONS, files }),
    )
    install(build, join(project, 'node_modules/aries'))
    install(release, join(project, 'node_modules/release'))
    return compile(project)
  }
  const before = await compileWith(release, 'then', [...programs.keys()])
  const valid = [...programs.keys()].filter((file) => !before.has(file))
  const needed = [...programs.keys()].filter((file) => /^(workers|exports)\//.test(file))
  t.same(
    needed.flatMap((file) => before.get(file) ?? []),
    [],
    `${valid.length} programs compile with the release, among them all examples and exports`,
  )
  const broken = await compileWith(today, 'now', valid)
  for (const file of before.keys()) broken.delete(file)
  // A declaration does not show that the value is there.
  for (const { name, built } of release.modules) {
    const load = (folder: string, file = ''): Promise<object> => import(join(folder, file))
    const now = await load(today.folder, today.modules.find((each) => each.name === name)?.built)
    for (const key of Object.keys(await load(release.folder, built))) {
      if (!(key in now)) broken.set(`${name} ${key}`, `does not export '${key}'`)
    }
  }
  // The compiler quotes what it misses. A union of lost members is excused only as a whole.
  const isExcused = (error: string): boolean => {
    const lost = error.match(/(?<=(?:member(?: named)?|Property|export) ')\w+|(?<=")\w+(?="[' ])/g)
    // A member of the program's own may clash with one of Aries, which is still there.
    const clashes = (name: string): boolean => error.includes(`Property '${name}' in type`)
    const isNamed = (name: string): boolean =>
      isNamedInSteps(name, clashes(name) ? /\brename\b/i : undefined)
    return lost?.every(isNamed) ?? false
  }
  t.same(
    [...broken].filter(([, error]) => !isExcused(error)),
    [],
    'they compile today, or an upgrade step in CHANGELOG.md says to remove, replace or delete what they miss',
  )
}

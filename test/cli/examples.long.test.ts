/** The programs of the manual, as a reader would put them into a new project. */
import { spawnSync } from 'node:child_process'
import { copyFileSync, globSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { basename, join } from 'node:path'
import t from 'tap'
import { PROJECT_FILES, SHARED_FILES } from '../../src/cli/init-files.ts'
import { ROOT } from '../helpers/dev-process.ts'
import { writeFiles } from '../helpers/write-files.ts'

/** What the programs import. */
const PACKAGES =
  '@modelcontextprotocol @types fastify hono kysely lib0 socket.io y-protocols yjs zod'.split(' ')
/** The first line of a program that has a name. */
const NAME = /^\/\/ (\S+\.m?ts)$/m

/** Whole modules, with the names that their first lines or their pages give them. */
function programsOf(page: string): [file: string, code: string][] {
  const text = readFileSync(join(ROOT, page), 'utf8')
  return Array.from(text.matchAll(/^```ts\n(.*?)^```/gms), ([, code]) => code!)
    .filter(
      (code) =>
        NAME.test(code) || (/^import /m.test(code) && /^export default|^test\(/m.test(code)),
    )
    .map((code, i) => {
      const file = NAME.exec(code)?.[1]
      return [file ?? `workers/${basename(page, '.md')}-${i + 1}.ts`, code]
    })
}

t.test('each program of the manual passes the type check of a new project', async (t) => {
  const folder = t.testdir({})
  const tsc = (...args: string[]): string => {
    const module = join(ROOT, 'node_modules/typescript/bin/tsc')
    return spawnSync(process.execPath, [module, ...args], { cwd: folder, encoding: 'utf8' }).stdout
  }
  const pages = globSync(['README.md', 'docs/**/*.md'], { cwd: ROOT })
  const programs = pages.flatMap(programsOf)
  t.ok(programs.length > 10)
  writeFiles(folder, { ...SHARED_FILES, ...PROJECT_FILES, ...Object.fromEntries(programs) })
  // Otherwise the folder would be a part of Aries, and import what is built there, perhaps without types.
  writeFiles(folder, { 'package.json': '{ "type": "module" }' })
  // As `npm install` puts them there.
  const modules = join(folder, 'node_modules')
  mkdirSync(join(modules, 'aries'), { recursive: true })
  for (const name of PACKAGES) {
    symlinkSync(join(ROOT, 'node_modules', name), join(modules, name))
  }
  copyFileSync(join(ROOT, 'package.json'), join(modules, 'aries/package.json'))
  tsc('-p', join(ROOT, 'tsconfig.build.json'), '--outDir', join(modules, 'aries/dist'))
  t.equal(tsc('-p', '.'), '')
})

/** Whatever a page, a message or a comment refers to exists. */
import { existsSync, globSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import t from 'tap'
import { anchorOf } from '../../docs/reference/pages/markdown.ts'
import { namesOf } from '../promises/names.ts'
import { FENCED, ROOT, read } from './pages.ts'

const filesOf = (...patterns: string[]): string[] =>
  globSync(patterns, { cwd: ROOT, exclude: ['**/node_modules'] }).filter((file) =>
    statSync(join(ROOT, file)).isFile(),
  )
const prose = (page: string): string => read(page).replace(FENCED, '')
const pages = filesOf('*.md', 'docs/**/*.md')

function exists(link: string): boolean {
  const [file = '', anchor] = link.split('#')
  if (!existsSync(join(ROOT, file))) return false
  return (
    anchor === undefined ||
    (prose(file).match(/(?<=^#+ ).*/gm) ?? []).map(anchorOf).includes(anchor)
  )
}

function linksOf(page: string): string[] {
  const links = prose(page).match(/(?<=\]\()(?!\w+:)[^)\s]+/g) ?? []
  return links.map((link) => (link.startsWith('#') ? page + link : join(dirname(page), link)))
}

/** The references in `files` that fail `isAlive`, each with its file. */
function dead(
  files: string[],
  find: (file: string) => string[] | null,
  isAlive = exists,
): string[] {
  return files.flatMap((file) =>
    (find(file) ?? []).filter((each) => !isAlive(each)).map((each) => `${file}: ${each}`),
  )
}

t.test('links of pages lead to files and headings', async (t) => {
  t.same(dead(pages, linksOf), [])
})

t.test('messages and comments name pages that exist', async (t) => {
  const files = filesOf(
    '{src,config,workers,packaging}/**',
    '{test,loadtest,docs}/**/*.ts',
    '.ci/*',
    '.npmrc',
  )
  t.same(
    dead(files, (file) => read(file).match(/\bdocs\/[\w/-]+\.md(#[\w-]+)?/g)),
    [],
  )
})

t.test('the internals name sources and tests that exist', async (t) => {
  const files = filesOf('CONTRIBUTING.md', 'docs/internals/*.md')
  t.same(
    dead(files, (file) => read(file).match(/(?<=[` ])(src|test)\/[\w./-]+\.ts/g)),
    [],
  )
})

t.test('the guides name error codes and metrics that exist', async (t) => {
  const { errors, metrics } = namesOf({ folder: ROOT })
  const known = [...errors!, ...metrics!].map(([name]) => name)
  const names = (file: string) => read(file).match(/\b(ARIES_E|aries)_\w+/g)
  t.same(
    dead(filesOf('docs/guides/*.md'), names, (name) => known.includes(name)),
    [],
  )
})

t.test('a link leads to each page for users', async (t) => {
  const linked = new Set(pages.flatMap(linksOf))
  t.same(
    filesOf('docs/{guides,reference,results}/*.md').filter((page) => !linked.has(page)),
    [],
  )
})

t.test('the configuration reference prints each description once', async (t) => {
  const meanings = read('docs/reference/config.md').match(/(?<=^- \S+( \(.*?\))?: ).{60,}/gm)!
  t.same(
    meanings.filter((meaning, i) => meanings.indexOf(meaning) < i),
    [],
  )
})

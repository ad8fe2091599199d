import { readFileSync } from 'node:fs'
import t from 'tap'
import { ROOT } from '../helpers/dev-process.ts'

const read = (file: string): string => readFileSync(ROOT + file, 'utf8')

t.test('the figures of the README are rows of the page that it names', async (t) => {
  const page = read('docs/reference/comparison.md').split('\n')
  const rows = read('README.md')
    .split('\n')
    .filter((line) => /^\|.*\| \d/.test(line))
  t.ok(rows.length > 0)
  t.strictSame(
    rows.filter((row) => !page.includes(row)),
    [],
  )
})

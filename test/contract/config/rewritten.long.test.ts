/** A generator writes the configuration in place, again and again. */
import { writeFileSync } from 'node:fs'
import t from 'tap'
import { answering, answers, files, serves, startSite } from './site.ts'

await startSite()

t.test('applies a file that has lost a route, although it is never still', async (t) => {
  await serves(`${answering('long')}  - { path: /old, respond: { body: old } }\n`, 'long')
  const generator = setInterval(() => writeFileSync(files.config, answering('short')), 1_000)
  t.teardown(() => clearInterval(generator))
  await t.resolves(answers('short'))
})

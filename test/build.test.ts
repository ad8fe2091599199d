/** What makes the built files start quickly does not reach the code of authors, and their fakes do not reach Aries. */
import { execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import t from 'tap'
import { V8_FLAGS } from '../src/cli/dev/process-run.ts'

t.test('the flags of `aries dev` keep the compiled code of Node valid', async (t) => {
  const tagWith = (flags: readonly string[]): string =>
    execFileSync(process.execPath, [...flags, '--print', 'v8.cachedDataVersionTag()']).toString()
  t.equal(tagWith(V8_FLAGS), tagWith([]))
})

t.test('the zod of authors still generates code beside `aries/testing`', async (t) => {
  const program = `import './dist/src/host/testing/index.js'
import { config } from 'zod'
console.log(config().jitless)`
  const args = ['--input-type=module', '--eval', program]
  t.equal(execFileSync(process.execPath, args, { encoding: 'utf8' }), 'undefined\n')
})

t.test(
  'a chunk that loads late takes no fake of files or timers from a module object',
  async (t) => {
    const files = globSync('dist/**/*.js')
    const matching = (pattern: RegExp): string[] =>
      files.filter((file) => pattern.test(readFileSync(file, 'utf8')))
    t.not(matching(/^const .* = globalThis.process.getBuiltinModule\("node:util"/m).length, 0)
    t.same(matching(/^const .* = globalThis.process.getBuiltinModule\("node:(fs|timers)/m), [])
  },
)

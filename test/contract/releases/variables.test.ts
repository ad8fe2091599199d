/** What `aries env` refuses before it asks a cluster. */
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'

const env = (args: string, input = '') =>
  startAries(['env', ...args.split(' '), '--admin', '127.0.0.1:1'], { input }).ended

t.test('a value in the arguments is refused, and not repeated', async (t) => {
  for (const args of ['set TOKEN=hunter2', 'set TOKEN hunter2', 'unset TOKEN=hunter2']) {
    const { code, stderr } = await env(args)
    t.equal(code, 2, args)
    t.notMatch(stderr, /hunter2/)
  }
})

t.test("Aries' own variables cannot be set", async (t) => {
  t.match(await env('set ARIES_CLUSTER_KEY', 'a'), { code: 2, stderr: /belongs to Aries/ })
})

t.test('an import names the line that it cannot read', async (t) => {
  t.match(await env('import -', 'A=1\nB="open\n'), {
    code: 2,
    stderr: /standard input:2: .*nothing is imported/,
  })
  t.match(await env('import -', '# nothing\n'), { code: 2, stderr: /has no variables/ })
  t.match(await env('import no-such-file'), { code: 1, stderr: /no-such-file: / })
})

t.test(
  'each command takes the options of a push, and reports a silent cluster as JSON',
  async (t) => {
    const push = ['--force', '--trial', '0', '--finish-timeout', '1s']
    const outcomes = await Promise.all([
      aries(['env', 'set', 'A', '--admin', '127.0.0.1:1', '--json', ...push]),
      aries(['env', 'unset', 'A', '--admin', '127.0.0.1:1', '--json', ...push]),
      startAries(['env', 'import', '-', '--admin', '127.0.0.1:1', '--json', ...push], {
        input: 'A=1',
      }).ended,
      aries(['env', 'list', '--admin', '127.0.0.1:1', '--json'], {
        env: { ARIES_CLUSTER_KEY: 'a key that is long enough' },
      }),
    ])
    for (const outcome of outcomes)
      t.match(outcome, { code: 1, stderr: /^\{.*ARIES_E_ADMIN_UNREACHABLE/s })
  },
)

t.test('--dev and --remote exclude each other', async (t) => {
  const outcomes = await Promise.all([
    aries(['env', 'set', 'A', '--dev', '--remote']),
    aries(['env', 'unset', 'A', '--dev', '--remote']),
    aries(['env', 'import', '-', '--dev', '--remote']),
    aries(['env', 'list', '--dev', '--remote']),
  ])
  for (const outcome of outcomes)
    t.match(outcome, { code: 2, stderr: /'--dev' cannot be used with/ })
})

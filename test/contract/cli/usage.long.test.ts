import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import t from 'tap'
import { aries, cleanEnv, MAIN, startAries } from '../../helpers/aries.ts'
import { stubAdmin } from './stub-admin.ts'

t.test('the help lists the commands, and each has a help with an example', async (t) => {
  const { code, stdout } = await aries(['--help'])
  t.equal(code, 0)
  const names =
    'adopt-store check checkpoint completion cordon delete deploy dev drain drain-upstream explain freeze front hash-password init jobs keys kill logs move node nodes proxy ps recover restart run schedules simulate sql state status thaw top undrain undrain-upstream upstreams'
  for (const name of names.split(' ')) t.match(stdout, new RegExp(`^  ${name} `, 'm'))
  t.match(await aries(['keys', 'rotate', '--help']), {
    code: 0,
    stdout: /^Usage: aries keys rotate .*\nExample:\n {2}\$ aries keys rotate/s,
  })
})

t.test('wrong usage ends with 2 and a hint, and changes nothing', async (t) => {
  const stub = await stubAdmin(t, {})
  const env = { ARIES_ADMIN: stub.address }
  const wrong: [string[], RegExp][] = [
    [['stauts'], /Did you mean status\?/],
    [[], /Usage: aries/],
    [['move', 'counter/a'], /missing required argument 'node'/],
    [['ps', 'x'], /too many arguments/],
    [['ps', '--jsno'], /Did you mean --json\?/],
    [['node'], /required option '--id <id>' not specified/],
    [['ps', '--admin', 'nowhere'], /must be host:port/],
    [['move', 'counter', 'n1'], /"counter" is not <class>\/<key>/],
    [['ps', '--after', '/a'], /"\/a" is not <class>\/<key>/],
    [['dev', '--nodes', '0'], /whole number from 1 to 100/],
    [['node', '--id', 'n9', '--join', '10.0.0.9'], /needs an address and 3 ports/],
    [['top', '--once', '--sort', 'colour'], /nodes are sorted by name, cpu, memory/],
    [['checkpoint', 'counter/a', '--json'], /name a file with --output/],
    [['explain'], /give a worker, --requests or --request <id>/],
    [['explain', 'counter/%zz'], /is not <class>\/<key>/],
    [['logs', '1x/a'], /is not <class>\/<key>/],
    [['logs', 'order/a', '--class', 'order'], /give only one of/],
    [['ps', '--class', 'order'], /need --all/],
    [['ps', '--all', '--order', 'cpu'], /cannot be used with/],
    [['checkpoint', 'shop/a', '--sqlite', 'x.db', '--output', 'y'], /cannot be combined/],
    [['hash-password'], /the password is empty/],
    [['top'], /needs a terminal; use --once/],
  ]
  for (const [args, stderr] of wrong) {
    t.match(await aries(args, { env }), { code: 2, stdout: /^$/, stderr }, args.join(' '))
  }
  const json = await aries(['ps', '--jsno', '--json'], { env })
  t.match(JSON.parse(json.stderr), {
    error: { code: 'ARIES_E_USAGE', message: /Did you mean --json\?/ },
  })
  t.strictSame(stub.posts, [])
})

t.test('--version prints that of the package', async (t) => {
  const manifest = readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')
  t.match(await aries(['--version']), { code: 0, stdout: `${JSON.parse(manifest).version}\n` })
})

t.test('a reader that goes away is no error', async (t) => {
  const command = startAries(['--help'])
  command.stopReading()
  t.match(await command.ended, { code: 0, stderr: /^$/ })
})

t.test('output that cannot be written ends with 1 and the reason', async (t) => {
  const args = ['-c', 'exec "$@" > /dev/full', 'sh', process.execPath, MAIN, '--help']
  t.match(spawnSync('sh', args, { env: cleanEnv(), encoding: 'utf8' }), {
    status: 1,
    stderr: /^aries: the output cannot be written: ENOSPC[^\n]*\n$/,
  })
})

/** `aries setup` with an `ssh` that runs nothing, and only describes a machine. `npm run test:setup` has real ones. */
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'

const SSH = `#!/bin/sh
[ "$1" != -G ] || { printf 'hostname 127.0.0.1\\ncontrolpath none\\n'; exit; }
[ "$SYSTEM" != cloud ] || { echo 'Please login as the user "ubuntu".'; exit 142; }
echo aries-ssh-begins
case $(cat) in
  *os-release*) printf 'system %s\\narch arm64\\nsystemd\\ninstalled %s\\nnow %s\\n' "$SYSTEM" "$INSTALLED" "$(date +%s)" ;;
  *) echo 'Read-only file system' >&2; exit 1 ;;
esac
`
const CONFIG =
  '# The shop\nlisteners:\n  - http: 127.0.0.1:8080\nroutes:\n  - { path: /*, command: npm start }\n'
const folder = t.testdir({ bin: { ssh: SSH }, config: { 'aries.yaml': CONFIG } })
chmodSync(join(folder, 'bin/ssh'), 0o755)
const config = join(folder, 'config/aries.yaml')
const on = (SYSTEM: string, INSTALLED = '') => ({
  cwd: folder,
  env: { PATH: `${folder}/bin:${process.env['PATH']}`, SYSTEM, INSTALLED },
})

t.test('it checks first, and then changes', async (t) => {
  const later = on('debian 13', `installed ${(await aries(['--version'])).stdout.trim()} abc 2999`)
  const [plan, oldSystem, url, back, requested] = await Promise.all([
    aries(['setup', 'root@shop', '--dry-run', '--json', '--config', config], on('debian 13')),
    aries(['setup', 'root@shop'], on('ubuntu 22.04')),
    aries(['setup', 'root@shop', '--domain', 'https://shop.example'], on('debian 13')),
    aries(['setup', 'root@shop'], later),
    aries(['setup', 'root@shop', '--downgrade', '--dry-run'], later),
  ])
  t.match(JSON.parse(plan.stdout), {
    warnings: [/has not been run on debian 13 on arm64/],
    steps: [{ name: 'project' }, { name: 'project' }, { name: 'mark', machine: 'root@shop' }],
    urls: ['http://127.0.0.1/'],
  })
  t.match(oldSystem, { code: 1, stderr: /needs Debian 12 or 13.*ARIES_E_SETUP_REFUSED/s })
  t.match(url, { code: 2, stderr: 'without a scheme' })
  t.match(back, { code: 1, stderr: 'which is older' })
  t.match(requested, { code: 0, stdout: 'install Aries' })
  t.equal(readFileSync(config, 'utf8'), CONFIG)

  const failed = await aries(['setup', 'root@shop'], on('debian 13'))
  t.match(failed, {
    code: 1,
    stderr: /could not mark .*Read-only file system.*ARIES_E_SETUP_FAILED/s,
  })
  t.equal(
    readFileSync(config, 'utf8'),
    `${CONFIG.replace('127.0.0.1:8080', '0.0.0.0:80')}ssh: root@shop\n`,
  )
  t.match(await aries(['setup', 'root@other'], on('debian 13')), {
    code: 1,
    stderr: 'two machines cannot',
  })
})

t.test('a wrong option for several machines is refused before any is asked', async (t) => {
  const [inUser, inQuery, sqlite, prefix] = await Promise.all([
    aries(['setup', '--store', 'postgres://shop:secret@db/shop']),
    aries(['setup', '--store', 'postgres://shop@db/shop?password=secret']),
    aries(['setup', '--store', 'sqlite:shop.db']),
    aries(['setup', '--allow-localhost', 'CACHE', '--virtual-ip', '10.0.0.100/24']),
  ])
  t.match(inUser, { code: 2, stderr: 'must not have the password' })
  t.match(inQuery, { code: 2, stderr: '--store' })
  t.notMatch(inUser.stderr + inQuery.stderr, 'secret')
  t.match(sqlite, { code: 2, stderr: 'must be a PostgreSQL' })
  t.match(prefix, { code: 2, stderr: 'needs an address' })
})

t.test('it gives up only one machine, which the project has and can spare', async (t) => {
  const [noSuccessor, both, only, last, pinned] = await Promise.all([
    aries(['setup', '--replace', 'root@shop']),
    aries(['setup', '--replace', 'a', 'b', '--remove', 'c']),
    aries(['setup', '--remove', 'root@shop', '--yes'], on('debian 13')),
    aries(['setup', '--replace', 'shop', 'root@new'], on('debian 13')),
    aries(['list-pinned', '--config', config, 'n1']),
  ])
  const usage = { code: 2, stderr: 'one machine up at a time' }
  t.match([noSuccessor, both], [usage, usage])
  t.match(only, { stderr: 'is the only machine' })
  t.match(last, { code: 1, stderr: 'restore a backup' })
  t.match(pinned, { code: 2, stderr: 'no pushed release' })
})

t.test('it shows what an image says in place of a shell for root', async (t) => {
  const outcome = await aries(['setup', 'root@shop', '--dry-run'], on('cloud'))
  t.match(outcome, { code: 1, stderr: 'login as the user "ubuntu"' })
})

/** A small, hardened server with a firewall and a busy apt, Aries from npm's archive, and a site with a stream. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

/** Debian 13 keeps /tmp in memory, and libpam-tmpdir gives each user a folder there. */
const HARDEN = `mount -t tmpfs -o size=100m,noexec,mode=1777 tmpfs /tmp
  install -d -m 700 /tmp/user/0; echo TMPDIR=/tmp/user/0 >> /etc/environment
  echo 'session optional pam_umask.so umask=077' >> /etc/pam.d/sshd
  SUDO_FORCE_REMOVE=yes dpkg --purge sudo
  sed -i 's/22, 80, 443/22/' /etc/nftables.conf; systemctl reload nftables`
/** apt has this lock, and not that of dpkg, while it downloads the day's updates. */
const DOWNLOAD = `systemd-run --unit downloads perl -e 'open F, ">", "/var/cache/apt/archives/lock";
  $lock = pack "s x30", 1; fcntl F, 6, $lock or die; sleep'`
const FROM_ARCHIVE = `umask 077; cd; npm pack --ignore-scripts ./tools/node_modules/aries
  npm install --global --prefix ~/global ./aries-*.tgz`
/** The machine cannot tell this from a laptop that has lost its network. */
const STALL_UPLOADS = `require('node:fs').createReadStream = () => new (require('node:stream').PassThrough)()
require('node:module').syncBuiltinESMExports()`
const SLOW_WITH_STREAM = `app.get('/events', (request, response) => response.type('text/event-stream').write('data: open\\n\\n'))
await new Promise((resolve) => setTimeout(resolve, 3000))
app.listen`

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  const url = `http://${server.address}/`
  const has = (script: string) => async () => (await server.try(script)).code === 0
  await server.run(`${HARDEN}\n${DOWNLOAD}`)
  await laptop.write({
    'server.js': laptop.read('server.js').replace('app.listen', SLOW_WITH_STREAM),
    '../stall.cjs': STALL_UPLOADS,
  })
  await laptop.run(`aries init; echo finishTimeoutMs: 5s >> config/aries.yaml
    npm pkg set devEngines.packageManager.name=pnpm`)

  const lost = laptop.start(`node --require ~/stall.cjs $(which aries) setup ${server.login}`)
  await until('it uploads', has('ls /var/cache/aries-setup/part.*'), 60_000)
  await laptop.run(FROM_ARCHIVE)
  const run = laptop.start(`umask 077; ~/global/bin/aries setup ${server.login}`)
  await Promise.race([
    until('apt finds the lock', has('grep archives/lock /var/cache/aries-setup/log'), 120_000),
    run.done,
  ])
  await server.run('systemctl stop downloads')
  t.match(await run.done, { code: 0 }, 'it finishes the run before')
  t.match(run.output(), /warning: .*port 80; .*firewall/)
  t.equal((await lost.done).code, 1, 'a run that has gone silent does not hold the machine')
  await laptop.run('npm pkg delete --force devEngines; aries push --trial 0')

  await server.run(
    "sed -i 's/policy drop/policy accept/' /etc/nftables.conf; systemctl reload nftables",
  )
  t.equal(await lab.get(url), 'hello')
  t.same(await server.openPorts(), [22, 80], 'a reload of the firewall opens no port of a copy')
  t.match(await laptop.try("echo 'a long passphrase' | aries backup"), { code: 0 })

  await server.run(`mkdir /var/backups/aries; mount -t tmpfs -o size=1m full /var/backups/aries
    cd /var/backups/aries; touch 2020-01-01.db 2020-01-02.db; ! systemctl start aries-backup`)
  t.match(await laptop.try('aries status --check'), { code: 1, stdout: /daily backup .* failed/ })
  t.match(await server.run('ls /var/backups/aries'), '2020-01-01', 'no copy is deleted in vain')
  await server.run('umount /var/backups/aries; systemctl start aries-backup')
  t.notMatch(await laptop.run('aries status'), /backup/)

  await laptop.useLaterBuild()
  const stream = laptop.start(`curl --silent --no-buffer ${url}events`)
  await until('the stream is open', () => stream.output().includes('open'))
  const { served, failures } = await lab.underLoad(url, async () =>
    t.match(
      await laptop.run('aries setup 2>&1'),
      'while n1 restarts',
      'it shows what it waits for',
    ),
  )
  t.same(failures, [], `an upgrade beside an endless stream fails none of ${served} requests`)
}

/**
 * `npm run test:package`: builds the packages of this machine's architecture, and follows the manual with them in a Debian
 * under real systemd. It takes a few minutes. With a folder as its argument, it tests the packages in there.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { Debian, whyNoDebian } from './debian.ts'
import type { LoadReport } from './fixtures/steady-load.ts'

const ROOT = join(import.meta.dirname, '../..')
const { version, devDependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
const NEWER = '99.0.0'
const UNITS = 'aries-node@n1 aries-node@n2 aries'

const CONFIG = `key: \${ARIES_CLUSTER_KEY}
listeners:
  - http: '[::]:443'
    tls: { certificates: [{ cert: ./site.pem, key: ./site.key }] }
store: sqlite:/var/lib/aries/aries.db
accessLog: { file: /var/log/aries/access.log }
gossip: { preset: wan }
routes:
  - { path: /, upstreams: [http://127.0.0.1:3000] }
`
const WORKER_ROUTE = '  - { path: /counter/:key, worker: ./counter.ts }\n'
/** It answers with its port, which it opens on all addresses. */
const COMMAND_ROUTE = `  - path: /port
    allow: [127.0.0.1, '::1']
    command: [node, -e, 'http.createServer((_, response) => response.end(process.env.PORT)).listen(process.env.PORT)']
`
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7310 }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }
  - { id: n2, host: 127.0.0.1, gossip: 7102, data: 7202, admin: 7302 }
`
const COUNTER = `import { Worker } from 'aries'

export default class extends Worker<{ value: number }> {
  fetch(): Response {
    const value = (this.state.get('value') ?? 0) + 1
    this.state.set('value', value)
    return Response.json(value)
  }
}
`

const lack = whyNoDebian()
if (lack !== undefined) {
  console.error(`the test of the packages ${lack}`)
  process.exit(1)
}
t.setTimeout(0)

const work = mkdtempSync(join(tmpdir(), 'aries-package-test-'))
const debian = new Debian(join(work, 'root'))
t.teardown(async () => {
  await debian.halt()
  rmSync(work, { recursive: true, force: true })
})

const [given] = process.argv.slice(2)
const packages = join(debian.root, 'opt')
if (given) cpSync(given, packages, { recursive: true })
else {
  const args = [join(ROOT, 'packaging/main.ts'), '--arch', process.arch, '--out', packages]
  execFileSync(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit'] })
}
const DEB = '/opt/aries_*_$(dpkg --print-architecture).deb'

const fixture = (name: string): string => join(import.meta.dirname, 'fixtures', name)
const get = (path: string): Promise<string> =>
  debian.run(
    `curl --fail --silent --show-error --cacert /etc/aries/site.pem https://localhost${path}`,
  )
const count = async (): Promise<number> => Number(await get('/counter/a'))

/** Each step needs the ones before it. */
async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { timeout: 600_000, skip: !t.passing() && 'an earlier step failed' }, run)
}

async function startUpstream(t: Test): Promise<void> {
  const upstream = debian.startNode(fixture('upstream.ts'))
  t.teardown(() => void upstream.kill())
  await once(upstream, 'message')
}

/** Resolves with what clients of `path` saw during `action`. */
async function underLoad(path: string, action: () => Promise<unknown>): Promise<LoadReport> {
  const load = debian.startNode(fixture('steady-load.ts'), `https://localhost${path}`)
  try {
    await once(load, 'message')
    await action()
    load.send('stop')
    return (await once(load, 'message'))[0]
  } finally {
    load.kill()
  }
}

async function versions(): Promise<string[]> {
  const { status } = JSON.parse(await debian.run('aries status --json'))
  return (status as { version: string }[]).map((member) => member.version)
}

async function assertCopiesClosed(t: Test): Promise<void> {
  await until('a copy responds', async () => (await get('/port')) !== '')
  t.ok(debian.isReachedAt(443), 'another machine reaches the listener')
  t.notOk(debian.isReachedAt(Number(await get('/port'))), 'but no copy')
  t.notMatch(await debian.run('aries status 2>&1'), 'more than loopback')
}

await debian.boot()

await step('the archive runs without Node, also through a link', async (t) => {
  t.not((await debian.try('command -v node')).code, 0)
  await debian.run(`mkdir /srv/unpacked; cd /srv/unpacked
    tar -xzf /opt/aries-*-linux-${process.arch}.tar.gz --strip-components=1; ln -s $PWD/bin/aries /srv/link`)
  t.equal(await debian.run('sudo -u nobody /srv/link --version'), version)
  t.equal(await debian.run('/srv/unpacked/libexec/node --version'), `v${devDependencies.node}`)
  t.equal(
    await debian.run(
      'PATH=/srv/unpacked/libexec:$PATH; cd /srv; npx --call "echo it runs" 2>/dev/null',
    ),
    'it runs',
  )
  t.match(await debian.run('cd /srv; ./link init project; cd project; ../link check'), /is valid/)
  const licenses = readFileSync(join(debian.root, 'srv/unpacked/LICENSES'), 'utf8')
  for (const name of ['Aries', 'Node.js', 'npm', 'acme-client', 'piscina', 'jose']) {
    t.match(licenses, new RegExp(`^${name} \\d`, 'm'), `the licence of ${name}`)
  }
})

await step('installing starts nothing, and the shipped configuration serves', async (t) => {
  await debian.run('systemd-run --unit aries-node@of-npm sleep infinity')
  t.match(
    await debian.run(`apt-get install --yes ${DEB}`),
    'systemctl enable --now aries',
    'a unit that runs another installation does not count as an older package',
  )
  await debian.run('systemctl stop aries-node@of-npm')
  t.equal((await debian.try('systemctl is-active aries')).stdout, 'inactive\n')
  t.equal(
    await debian.run(
      'systemd-analyze verify aries{,-front@f2,-node@n1,-firewall@1}.service aries-firewall.socket aries-backup.timer 2>&1',
    ),
    '',
  )
  t.notMatch(await debian.run('aries check 2>&1'), 'warning')
  await debian.run('systemctl enable --now aries')
  t.match(await debian.run('curl --silent http://localhost/'), 'Aries is running')
  t.equal(await debian.run('stat -c %U /proc/$(systemctl show -P MainPID aries)/status'), 'aries')
  await debian.run('systemctl stop aries')
})

await step('shells complete commands', async (t) => {
  const bash = `source /usr/share/bash-completion/bash_completion; __load_completion aries
    COMP_WORDS=(aries statu) COMP_CWORD=1; _aries; echo $COMPREPLY`
  t.equal(await debian.run(`set +e; ${bash}`), 'status')
  // zsh completes only in a terminal.
  const zsh = `zmodload zsh/zpty; zpty shell zsh -f
    zpty -w shell 'autoload -Uz compinit; compinit -D'; zpty -w shell $'aries --vers\\t'
    zpty -r shell output '*${version}*'`
  writeFileSync(join(debian.root, 'srv/complete.zsh'), zsh)
  await t.resolves(debian.run('TERM=xterm timeout 60 zsh /srv/complete.zsh'))
})

await step('aries check notices what the service cannot read', async (t) => {
  writeFiles(debian.root, { 'etc/aries/aries.yaml': CONFIG })
  await debian.run(`cd /etc/aries; echo "ARIES_CLUSTER_KEY=$(openssl rand -base64 32)" >> environment
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout site.key -out site.pem`)
  t.match(await debian.try('cd /root; sudo aries check'), {
    code: 78,
    stderr: /checking as aries.*site\.key/s,
  })
  await debian.run('cd /etc/aries; chgrp aries site.key; chmod 640 site.key')
  t.match(await debian.try('cd /root; sudo aries check'), { code: 0, stdout: /is valid/ })
  await debian.run('cd /etc/aries; mv site.pem /home; ln -s /home/site.pem')
  t.match(await debian.run('aries check 2>&1'), /site\.pem, because its unit hides \/home/)
  await debian.run('mv /home/site.pem /etc/aries')
  t.not((await debian.try('sudo -u nobody cat /etc/aries/environment')).code, 0)
})

await step('a load balancer with HTTPS serves, and its log is rotated', async (t) => {
  await startUpstream(t)
  await debian.run('systemctl start aries')
  t.equal(await get('/'), 'hello')
  t.match(await debian.run('cd /usr; sudo aries status'), /f1/, 'the command finds the key')
  const isLogged = async (): Promise<boolean> => {
    await get('/')
    return (await debian.try('test -s /var/log/aries/access.log')).code === 0
  }
  await until('a request is logged', isLogged)
  await debian.run('logrotate --force /etc/logrotate.d/aries; test -s /var/log/aries/access.log.1')
  await until('a request is logged in a new file', isLogged)
  const { failures } = await underLoad('/', () => debian.run('systemctl reload aries'))
  t.strictSame(failures, [], 'a reload fails no request')
})

await step('a worker imports aries', async (t) => {
  await debian.run('systemctl stop aries')
  writeFiles(join(debian.root, 'etc/aries'), {
    'aries.yaml': CONFIG + WORKER_ROUTE + COMMAND_ROUTE,
    'cluster.yaml': CLUSTER,
    'counter.ts': COUNTER,
  })
  await debian.run('chmod 644 /etc/aries/cluster.yaml')
  t.match(
    await debian.try('aries check'),
    { code: 78, stderr: /counter\.ts/ },
    'only root may read it',
  )
  await debian.run(`chmod 644 /etc/aries/counter.ts; aries check; systemctl enable --now ${UNITS}`)
  await until('the worker responds', async () => (await count()) > 0)
  t.match(await debian.run('cd /usr; sudo aries ps'), 'counter/a')
})

await step('the ports of copies are closed, whatever happens to the firewall', async (t) => {
  await assertCopiesClosed(t)
  await debian.run('systemctl start nftables; systemctl reload nftables')
  await assertCopiesClosed(t)
  const own = 'nft list table inet filter'
  const rules = await debian.run(own)
  await debian.run("systemctl kill --signal KILL 'aries-firewall@*'")
  await until('they are closed again', async () => !debian.isReachedAt(Number(await get('/port'))))
  t.equal(await debian.run(own), rules, 'the rules of the owner are the same')
  await debian.run("systemctl stop aries-firewall.socket; systemctl stop 'aries-firewall@*'")
  const warns = async (): Promise<boolean> =>
    (await debian.run('aries status 2>&1')).includes('more than loopback')
  await until('the status warns without the socket, which 0.9.0 does not have', warns)
  t.ok(debian.isReachedAt(Number(await get('/port'))))
})

await step('a newer package and a reload fail no request', async (t) => {
  await startUpstream(t)
  await debian.run(`cd /srv; dpkg-deb --raw-extract ${DEB} newer
    sed -i 's/^Version: .*/Version: ${NEWER}/' newer/DEBIAN/control
    sed -i 's/"version": .*/"version": "${NEWER}",/' newer/usr/lib/aries/node_modules/aries/package.json
    dpkg-deb -Znone --build newer`)
  const upgrade = async (): Promise<void> => {
    await debian.run("echo 'edition: 1' >> /etc/aries/aries.yaml")
    t.match(
      await debian.run('apt-get install --yes /srv/newer.deb 2>&1 || echo unfinished'),
      /edition: is retired.*dpkg --configure aries.*unfinished/s,
      'the installation checks the configuration',
    )
    t.match(
      await debian.run("sed -i '/^edition/d' /etc/aries/aries.yaml; dpkg --configure aries"),
      'systemctl reload aries.service',
    )
    t.match(await debian.run('needrestart -r a'), /deferred:.*aries\.service/s)
    t.strictSame(await versions(), [version, version, version], 'installing restarts nothing')
    for (const unit of UNITS.split(' ')) await debian.run(`systemctl reload ${unit}`)
  }
  const before = await count()
  const worker = await underLoad('/counter/a', async () => {
    t.strictSame((await underLoad('/', upgrade)).failures, [], 'of the upstream')
  })
  t.strictSame(worker.failures, [], `of ${worker.served} to the worker`)
  t.equal(await count(), before + worker.served + 1, 'each was counted once')
  t.strictSame(await versions(), [NEWER, NEWER, NEWER])
  await assertCopiesClosed(t)
})

await step('it serves after a reboot', async (t) => {
  const before = await count()
  await debian.halt()
  await debian.boot()
  t.equal(await debian.run(`systemctl is-active ${UNITS}`), 'active\nactive\nactive')
  await until('the worker responds', async () => (await get('/counter/b')) !== '')
  t.equal(await count(), before + 1)
  await assertCopiesClosed(t)
})

await step('removing stops it, and keeps configuration and data', async (t) => {
  const before = await count()
  await debian.run('apt-get remove --yes aries')
  t.equal(await debian.run('find /proc -maxdepth 1 -user aries'), '', 'no process is left')
  t.equal(await debian.run('find /usr /lib/ -name "aries*"'), '', 'nor a file of the program')
  t.notMatch(await debian.run('nft list tables; ls /run'), /aries.(copies|firewall)/)
  await debian.run(`apt-get install --yes ${DEB}; systemctl start ${UNITS}`)
  await until('the worker responds', async () => (await get('/counter/b')) !== '')
  t.equal(await count(), before + 1)
})

await step('purging keeps only the data and the files that the operator added', async (t) => {
  t.match(await debian.run('apt-get purge --yes aries'), 'stays in /var/lib/aries')
  t.equal(await debian.run('echo $(ls /etc/aries)'), 'cluster.yaml counter.ts site.key site.pem')
  const left = await debian.run('find /etc /usr /var/{cache,lib,log} -name "aries*" | sort')
  const store = ['/var/lib/aries/aries.db', '/var/lib/aries/aries.db-lock']
  t.strictSame(left.split('\n'), ['/etc/aries', '/var/lib/aries', ...store])
})

/** What set-up finds before it changes anything, and what it waits for. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  await laptop.run('aries init; cp -r config ../first-config')
  const setUp = `aries setup ${server.login}`
  const isRefused = async (command: string, stderr: RegExp) =>
    t.match(await laptop.try(command), { code: 1, stderr }, `${stderr}`)

  await isRefused(`aries setup guest@${server.address}`, /sudo/)
  await server.run(
    `systemd-run --unit old-site perl -MIO::Socket -e '@kept = IO::Socket::INET->new(LocalPort => 80, Listen => 9); sleep'`,
  )
  await until('it listens', async () => (await server.openPorts()).includes(80), 10_000)
  await isRefused(setUp, /perl \(process \d+, below old-site\.service\) has TCP port 80/)
  await server.run('systemctl stop old-site; mkdir /etc/aries; touch /etc/aries/aries.yaml')
  await isRefused(setUp, /set up by hand/)
  await server.run('rm -r /etc/aries')
  t.match(
    await laptop.run(`${setUp} --dry-run`),
    /write config.*install Aries.*make the cluster key.*start n1 and f1/s,
  )
  await laptop.run('diff -r config ../first-config')
  t.equal(await server.run('find /etc /var -name "*aries*"'), '', 'nothing has changed')

  await server.run(`systemd-run --unit other-apt perl -e 'open F, ">", "/var/lib/dpkg/lock-frontend";
    $lock = pack "s x30", 1; fcntl F, 6, $lock or die; sleep'`)
  const run = laptop.start(setUp)
  await until(
    'apt waits',
    async () =>
      (await server.try('grep "Waiting for cache lock" /var/cache/aries-setup/log')).code === 0,
    120_000,
  )
  await server.run('systemctl stop other-apt')
  t.match(await run.done, { code: 0 }, "it waits for apt's lock")

  await isRefused(`${setUp} --config ../first-config/aries.yaml`, /this project names no machine/)
  await isRefused(
    `sed -i 's/^cluster:.*/cluster: blog/' ../first-config/cluster.yaml; ${setUp} --config ../first-config/aries.yaml`,
    /belongs to the cluster shop/,
  )
  await server.run('rm /var/lib/aries/aries.key')
  await isRefused(setUp, /cluster key is gone/)
}

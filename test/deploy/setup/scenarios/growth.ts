/** One machine becomes three under load, on a private network without a common subnet. Then each loses its power. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import {
  failsNoRequest,
  initProduct,
  isWhole,
  PSQL,
  setUp,
  withClients,
  withJournals,
} from '../cluster.ts'
import type { Lab } from '../lab.ts'

const VIRTUAL_IP = '203.0.113.100'
const OWN_DATABASE = `${PSQL} -c 'SELECT pg_postmaster_start_time()'; cat /etc/postgresql/*/main/*.conf | sha256sum`

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const [a, b, c] = await Promise.all([
    lab.server({ privateAddress: '10.0.1.1', firewall: false }),
    lab.server({ privateAddress: '10.0.2.1', firewall: false, login: 'sudo' }),
    lab.server({ privateAddress: '10.0.3.1' }),
  ])
  const servers = [a, b, c]
  const others = `${b.login} ${c.login}`
  const isRefused = async (words: string, stderr: RegExp) => {
    const outcome = await laptop.try(`aries setup ${words}`)
    t.match(outcome, { code: 1, stderr }, `${stderr}`)
    return outcome.stderr
  }
  lab.point('shop.example', a)

  await withJournals(t, servers, async () => {
    await initProduct(lab)
    await Promise.all([
      laptop.run(
        `aries setup ${a.login} --domain shop.example; echo redis://localhost:6379 | aries env set CACHE; aries push`,
      ),
      b.run("apt-get update; apt-get install --yes --no-install-recommends '^postgresql-[0-9]+$'"),
    ])
    const ownDatabase = await b.run(OWN_DATABASE)
    await isRefused(b.login, /two machines cannot/)
    await isRefused(others, /CACHE/)
    const grow = `${others} --allow-localhost CACHE`
    const refusal = await isRefused(
      grow,
      /10.0.1.1 and 10.0.2.1 cannot reach it at 10.0.3.1 by TCP, UDP, ping/,
    )
    await c.run(
      `sed -i '/tcp dport { 22/a ${/nftables: (.*)/.exec(refusal)![1]}' /etc/nftables.conf; systemctl reload nftables`,
    )
    const rules = await c.run('nft --numeric list table inet filter')

    await failsNoRequest(t, 'growing', a.address, async () =>
      t.match(await setUp(t, lab, grow), `shop.example. 60 A ${c.address}`),
    )
    await isWhole(lab, c)
    t.match(laptop.read('config/cluster.yaml'), 'id: n3, host: 10.0.3.1')
    t.match(await setUp(t, lab), 'nothing to do')
    t.equal(await b.run(OWN_DATABASE), ownDatabase, "the user's PostgreSQL is as it was")
    t.equal(
      await c.run('nft --numeric list table inet filter'),
      rules,
      "and so is the user's firewall",
    )
    t.equal(await a.run('ls /etc/postgresql 2>/dev/null || true'), '', 'no further server is made')
    await a.run('nft flush ruleset')
    t.same(await a.openPorts(), [22, 80, 443], 'only SSH and the listeners answer')
    for (const { address } of servers) {
      const get = () =>
        laptop.run(`curl -fsS --resolve shop.example:443:${address} https://shop.example/`)
      await until(`${address} serves the certificate`, async () => (await get()) === 'hello')
    }
    t.match(
      await laptop.try('aries check; echo >> server.js; aries push --trial 0'),
      { code: 0 },
      'a push works',
    )

    t.match(await setUp(t, lab, `--virtual-ip ${VIRTUAL_IP}`), `shop.example. 60 A ${VIRTUAL_IP}`)
    for (const server of servers) {
      await isWhole(lab, c)
      const { lost, gapsMs } = await withClients(
        VIRTUAL_IP,
        () => server.cutPower().then(() => sleep(1_000)),
        1_000,
      )
      t.same(lost, [], `the power cut of ${server.address} loses no write`)
      t.ok(gapsMs.commands <= 6_000, `clients are served again after ${JSON.stringify(gapsMs)} ms`)
      await server.boot()
    }
    await isWhole(lab, c)
  })
}

/**
 * One machine with a whole product becomes three under load, on a private network without a common subnet. Then each loses
 * its power, and is replaced. The product's own database is on none of them.
 */
import type { Test } from 'tap'
import { startPostgres } from '../../../helpers/postgres.ts'
import { until } from '../../../helpers/until.ts'
import { MANIFEST, PACKAGES, productFiles } from '../../product/product.ts'
import { Records } from '../../product/records.ts'
import { failsNoRequest, initProduct, isWhole, PSQL, setUp, withJournals } from '../cluster.ts'
import type { Lab } from '../lab.ts'
import { SUBNET, SWITCH_ADDRESS } from '../machine.ts'
import { replaceEach } from '../replacement.ts'

const VIRTUAL_IP = '203.0.113.100'
const SCHEDULES = {
  nightly: { command: 'node nightly.js', everyMs: '10s' },
  yearly: { command: 'true', everyMs: '365d' },
}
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
  const database = await startPostgres({ at: { host: SWITCH_ADDRESS, from: `${SUBNET}.0/24` } })
  t.teardown(() => database.stop())
  const postOnce = () =>
    laptop.run(`curl -fsS -X POST -H 'Idempotency-Key: once' http://${a.address}/counter/once`)
  const alarmTimes = async (): Promise<number[]> =>
    JSON.parse(await lab.get(`http://${a.address}/timer/a`))
  const yearly = async () => JSON.parse(await laptop.run('aries schedules yearly --json'))

  await withJournals(t, servers, async () => {
    await laptop.write({ 'package.json': MANIFEST })
    await laptop.run(`npm install ${PACKAGES.join(' ')}`)
    await initProduct(lab, productFiles('hello'), { schedules: SCHEDULES })
    await laptop.write({
      '../variables.env': `DATABASE_URL=${database.url}\nMAIL_KEY=first\nCACHE=redis://localhost:6379\n`,
    })
    await Promise.all([
      laptop.run(
        `aries setup ${a.login} --domain shop.example; aries env import ../variables.env; aries push; aries schedules yearly --run`,
      ),
      b.run("apt-get update; apt-get install --yes --no-install-recommends '^postgresql-[0-9]+$'"),
    ])
    const records = new Records(database.url, `http://${a.address}`)
    t.teardown(() => records.stop())
    await Promise.all([postOnce(), alarmTimes()])
    const ownDatabase = await b.run(OWN_DATABASE)
    await isRefused(b.login, /two machines cannot/)
    await isRefused(others, /CACHE/)
    const grow = `${others} --allow-localhost CACHE`
    const refusal = await isRefused(
      grow,
      /10.0.1.1 and 10.0.2.1 cannot reach it at 10.0.3.1 by TCP, UDP, ping/,
    )
    await c.run(
      `sed -i '/tcp dport { 22/a ${/nftables.*: (ip saddr .*)/.exec(refusal)![1]}' /etc/nftables.conf; systemctl reload nftables`,
    )
    const rules = await c.run('nft --numeric list table inet filter')
    const schedule = await yearly()

    await failsNoRequest(t, 'growing', a.address, async () =>
      t.match(await setUp(t, lab, grow), `shop.example. 60 A ${c.address}`),
    )
    const grownMs = Date.now()
    await isWhole(lab, c)
    await records.mustBeInOrder(t)
    t.equal(await postOnce(), '1', 'a stored reply has moved')
    t.same(await yearly(), schedule, 'and so have the times of a schedule')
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
    const askedMs = Date.now()
    t.ok(
      (await alarmTimes()).some((ms) => ms > grownMs && ms < askedMs),
      'an alarm has gone on without a request',
    )

    const download = laptop.start(`curl -sN 'http://${a.address}/single?endless'`)
    await until('a response without an end has begun', () => download.output() !== '')
    await failsNoRequest(t, 'a virtual IP', a.address, async () =>
      t.match(
        await setUp(t, lab, `--virtual-ip ${VIRTUAL_IP}`),
        `shop.example. 60 A ${VIRTUAL_IP}`,
      ),
    )
    t.same(records.takeFailures(), [], 'no order has failed')
    records.site = `http://${VIRTUAL_IP}`

    await isWhole(lab, c)
    await replaceEach(t, lab, servers, records)
    const reports = await records.rows<{ due: string }>('SELECT due FROM reports')
    t.ok(
      reports.some(({ due }) => Date.parse(due) > grownMs),
      'the schedule has gone on',
    )
  })
}

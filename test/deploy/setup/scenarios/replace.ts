/** Living machines are replaced and removed under load, and the old ones lose their access. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import { failsNoRequest, initProduct, isWhole, setUp, withJournals } from '../cluster.ts'
import type { Lab, Server } from '../lab.ts'

const VIRTUAL_IP = '203.0.113.100'
const SECRETS = [
  '/var/lib/aries/aries.key',
  '/etc/aries/store.password',
  '/etc/aries/set-up/failover.password',
]

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const open = () => lab.server({ firewall: false })
  const servers = await Promise.all([open(), open(), open(), open(), open()])
  const [a, b, c, d, e] = servers
  const isRefused = async (words: string, stderr: RegExp) =>
    t.match(await laptop.try(`aries setup ${words}`), { stderr }, `${stderr}`)
  const killAt = async (words: string, step: string): Promise<void> => {
    const run = laptop.start(`aries setup ${words}`)
    await until(
      `set-up is at "${step}"`,
      () => run.output().includes(step) || Promise.reject(new Error(run.output())),
      240_000,
    )
    run.kill()
    await run.done
  }
  const secretsOf = (server: Server) =>
    Promise.all(SECRETS.map((file) => server.run(`cat ${file}`)))

  await withJournals(t, servers, async () => {
    await initProduct(lab, undefined, {
      commands: { files: { command: 'sleep infinity', pin: 'n1' } },
    })
    await setUp(t, lab, `${a.login} ${b.login} ${c.login} --virtual-ip ${VIRTUAL_IP}`)
    await laptop.run('aries push')
    const replace = `--replace ${a.address} ${d.login}`
    await isRefused(`--remove ${d.login}`, /has no machine/)
    await isRefused(`--remove ${b.login}`, /needs three machines/)
    await isRefused(`--replace ${a.login} ${b.login}`, /name a bare machine/)
    await isRefused(replace, /the command files, by `pin`.*--yes/)
    await b.run('systemctl stop aries-postgres')
    await isRefused(`${replace} --yes`, /may lack acknowledged writes/)
    await b.run('systemctl start aries-postgres')
    await until(
      'the standby is back',
      async () => !/standby/.test(await laptop.run('aries status')),
      90_000,
    )

    await failsNoRequest(
      t,
      "replacing the primary's machine in four runs",
      VIRTUAL_IP,
      async () => {
        for (const step of [
          'out of the store',
          "set up the store's server",
          "forget the store's old",
        ])
          await killAt(`${replace} --yes`, step)
        await setUp(t, lab)
      },
    )
    const [before, after] = await Promise.all([secretsOf(a), secretsOf(d)])
    t.same(
      after.filter((each, i) => each.includes(before[i]!)),
      [],
      'all secrets are new',
    )
    const logIn = (password: string) =>
      d.try(`PGPASSWORD=${password} psql -Xw postgres://aries@${b.address}:7332/aries -c SELECT`)
    t.match(await logIn(before[1]!), { stderr: 'password authentication failed' })
    t.match(await logIn(after[1]!), { code: 0 })
    await failsNoRequest(t, 'the return of the old machine', VIRTUAL_IP, async () => {
      await a.run('systemctl start --no-block aries-postgres aries-node@n1 aries-front@f1')
      await until(
        'it serves by itself',
        async () => (await lab.get(`http://${a.address}/`)) === 'hello',
        90_000,
      )
      t.match(await a.try(`timeout 3 bash -c '</dev/tcp/${b.address}/7332'`), { code: 124 })
      t.notMatch(await a.run('hostname -I'), VIRTUAL_IP)
    })
    await a.cutPower()

    await setUp(t, lab, e.login)
    await isRefused(`--remove ${d.login}`, /pin it to another node/)
    await laptop.run(`sed -i '/^    pin: n1/d' config/aries.yaml; aries push --trial 0`)
    // It stands for one that waits for the answer of a dead monitor.
    await d.run(
      `kill -STOP $(sed -n 's/ node-active$//p' $(find /run/aries-postgres -name pg_autoctl.pid))`,
    )
    await failsNoRequest(t, "removing the monitor's machine", VIRTUAL_IP, () =>
      setUp(t, lab, `--remove ${c.login}`),
    )
    await isWhole(lab, e)

    await b.cutPower()
    const anew = await lab.server({ firewall: false, insteadOf: b })
    servers.push(anew)
    await isRefused('', /--replace/)
    await setUp(t, lab, `--replace ${b.login} ${anew.login}`)
    await isWhole(lab, e)
    t.match(await setUp(t, lab), 'nothing to do')
  })
}

/** A cluster begins with three machines, gets a fourth, and is restored onto one. */
import type { Test } from 'tap'
import {
  failsNoRequest,
  initProduct,
  isWhole,
  setUp,
  withClients,
  withJournals,
} from '../cluster.ts'
import type { Lab } from '../lab.ts'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const open = () => lab.server({ firewall: false })
  const [a, b, c, d, e] = await Promise.all([open(), open(), open(), open(), open()])

  await withJournals(t, [a, b, c, d], async () => {
    await initProduct(lab)
    await setUp(t, lab, `${a.login} ${b.login} ${c.login}`)
    await laptop.run('aries push')
    await failsNoRequest(t, 'a fourth machine', a.address, () => setUp(t, lab, d.login))
    await isWhole(lab, c)
    t.equal(await lab.get(`http://${d.address}/`), 'hello')
    for (const server of [c, d]) t.same(await server.openPorts(), [22, 80])

    const count = Number(await lab.get(`http://${d.address}/counter/a`))
    await laptop.run('echo a long secret | aries backup --output ../shop.backup')
    const { gapsMs } = await withClients(b.address, () => c.cutPower(), 1_000)
    t.ok(
      gapsMs.commands <= 6_000,
      `without the monitor's machine, clients wait ${JSON.stringify(gapsMs)} ms`,
    )
    await Promise.all([a, b, d].map((server) => server.cutPower()))
    await laptop.run(`echo a long secret | aries setup ${e.login} --restore ../shop.backup`)
    t.equal(
      Number(await lab.get(`http://${e.address}/counter/a`)),
      count + 1,
      'the backup has the store',
    )
  })
}

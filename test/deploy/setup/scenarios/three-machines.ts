/** A cluster begins with three machines, gets a fourth, loses the first, then all, and is restored onto one. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import {
  failsNoRequest,
  initProduct,
  isWhole,
  setUp,
  survivesPowerCut,
  withJournals,
} from '../cluster.ts'
import type { Lab, Server } from '../lab.ts'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const open = () => lab.server({ firewall: false })
  const [a, b, c, d, e] = await Promise.all([open(), open(), open(), open(), open()])

  await withJournals(t, [a, b, c, d], async () => {
    await initProduct(lab)
    lab.point('shop.example', a, b, c)
    await setUp(t, lab, `${a.login} ${b.login} ${c.login} --domain shop.example`)
    await laptop.run('aries push')
    await failsNoRequest(t, 'a fourth machine', a.address, () => setUp(t, lab, d.login))
    await isWhole(lab, c)
    t.equal(await lab.get(`http://${d.address}/`), 'hello')
    for (const server of [c, d]) t.same(await server.openPorts(), [22, 80, 443])

    const servesCertificate = ({ address }: Server) => {
      const curl = `curl -fsS --max-time 5 --resolve shop.example:443:${address} https://shop.example/`
      return until(
        `${address} serves HTTPS`,
        async () => (await laptop.run(curl)) === 'hello',
        60_000,
      )
    }
    await servesCertificate(d)

    await survivesPowerCut(t, b.address, a)
    t.match(await laptop.run('aries status'), /one machine: no, because the store's standby/)
    await laptop.run(`echo >> server.js; aries push --trial 0; echo red | aries env set SHADE --trial 0
      aries releases; aries run -- true`)
    t.equal(
      await lab.get(`http://${d.address}/env/SHADE`),
      'red',
      'commands work without the first machine',
    )
    const count = Number(await lab.get(`http://${d.address}/counter/a`))
    await laptop.run('echo a long secret | aries backup --output ../shop.backup')

    await Promise.all([b, c, d].map((server) => server.cutPower()))
    d.lacksStore = true
    await d.boot()
    await servesCertificate(d)
    t.equal(
      await lab.get(`http://${d.address}/env/SHADE`),
      'red',
      'a machine serves without the store',
    )
    t.match(
      await d.try('pgrep -f "[n]ode (clock|single).js"'),
      { code: 1 },
      'but runs no counted copy',
    )
    await d.cutPower()

    await laptop.run(`echo a long secret | aries setup ${e.login} --restore ../shop.backup`)
    t.equal(
      Number(await lab.get(`http://${e.address}/counter/a`)),
      count + 1,
      'the backup has the store',
    )
  })
}

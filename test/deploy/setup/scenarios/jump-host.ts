/** A user with sudo moves a site from another host to a machine without a firewall, behind a jump host. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const oldHost = await lab.server()
  const server = await lab.server({ login: 'sudo', behind: oldHost, firewall: false })
  lab.point('shop.example', oldHost)
  const { stderr, code } = await laptop.try(
    `aries init; aries setup ${server.login} --domain shop.example`,
  )
  t.equal(code, 0, stderr)
  t.match(stderr, `warning: shop.example points to ${oldHost.address}`)
  await laptop.run('aries push')
  t.equal(await lab.get(`http://${server.address}/`), 'hello', 'the site can be tried first')
  // Only the jump host reaches port 22.
  t.same(await server.openPorts(), [80, 443], 'from outside, only the listeners answer')
  t.notMatch(await server.run("ss --no-header -lunp | grep -v ' 127.0.0.1:' || true"), /node|aries/)

  // The next attempt would come four minutes after the second one.
  const log = () => server.run('journalctl --unit aries-front@f1 --output cat')
  const failures = async () => (await log()).split('could not obtain a certificate').length - 1
  await until('two orders have failed', async () => (await failures()) === 2, 120_000)
  lab.point('shop.example', server)
  await until(
    'HTTPS serves',
    async () => (await lab.get('https://shop.example/')) === 'hello',
    60_000,
  )
  t.equal(
    await failures(),
    2,
    'the certificate follows the change of DNS, without further failures',
  )
}

/** The commands of the guide, in an unchanged Express project. */
import type { Test } from 'tap'
import { blocksOf } from '../../../docs/pages.ts'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

const { code: COMMANDS } = blocksOf('docs/guides/production.md').find(({ code }) =>
  code.includes('aries setup'),
)!
const SNAPSHOT = `find /etc /usr/lib/aries /var/lib/aries/aries.key /var/lib/dpkg -printf '%p %C@\\n' | sha256sum
  systemctl show --property MainPID 'aries-*@*'`

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  lab.point('shop.example', server)
  const serves = () =>
    until('HTTPS serves', async () => (await lab.get('https://shop.example/')) === 'hello')
  const rules = await server.run('nft list table inet filter')

  const beganMs = performance.now()
  const output = await laptop.run(`exec 2>&1\n${COMMANDS}`)
  await serves()
  const tookS = Math.round((performance.now() - beganMs) / 1_000)
  t.comment(output)
  t.ok(tookS <= 120, `HTTPS serves after ${tookS} s`)
  t.notMatch(output, /warning: shop\.example/)
  t.equal(
    await laptop.run("curl -s -w '%{redirect_url}' -o /dev/null 'http://shop.example/a?b'"),
    'https://shop.example/a?b',
  )
  t.equal(
    await laptop.run(
      "curl -s -w '%{redirect_url}' -o /dev/null -H 'Host: www.shop.example' shop.example",
    ),
    'https://shop.example/',
  )
  t.equal(await server.run('nft list table inet filter'), rules, "the user's firewall is as it was")
  const key = await server.run('cat /etc/aries/aries.key')
  t.match(
    await laptop.try(`grep -rlF -e '${key}' ~ /tmp 2>/dev/null`),
    { stdout: /^$/ },
    'the laptop has no key',
  )

  const [before, config] = [await server.run(SNAPSHOT), laptop.read('config/aries.yaml')]
  t.match(await laptop.run(`aries setup ${server.login} --domain shop.example`), 'nothing to do')
  t.same([await server.run(SNAPSHOT), laptop.read('config/aries.yaml')], [before, config])

  await server.reboot()
  await serves()
  t.same(JSON.parse(await laptop.run('aries setup --json')).steps, [], 'it serves after a reboot')
}

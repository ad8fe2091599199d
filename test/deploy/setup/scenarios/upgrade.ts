/** To the next release and back under load, and the versions that set-up refuses. */
import type { Test } from 'tap'
import { VERSION } from '../../../../src/base/version.ts'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

const [MAJOR, MINOR] = VERSION.split('.').map(Number)
const release = (later: number): string => `${MAJOR}.${MINOR! + later}.0`

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  lab.point('shop.example', server)
  await laptop.run(`aries init; aries setup ${server.login} --domain shop.example; aries push`)
  await until('HTTPS serves', async () => (await lab.get('https://shop.example/')) === 'hello')
  const versions = async (): Promise<string[]> =>
    JSON.parse(await server.run('aries status --json')).status.map(
      ({ version }: { version: string }) => version,
    )
  const changeUnderLoad = async (command: string, version: string): Promise<void> => {
    const { served, failures } = await lab.underLoad('https://shop.example/', async () =>
      t.comment(await laptop.run(`${command} 2>&1`)),
    )
    t.same(failures, [], `${command} fails none of ${served} requests`)
    t.same(await versions(), [version, version])
  }

  await laptop.useLaterBuild(release(2))
  t.match(await laptop.try('aries setup'), { code: 1, stderr: 'one release at a time' })
  await laptop.useLaterBuild(release(1))
  await changeUnderLoad('aries setup', release(1))

  await laptop.useLaterBuild(release(0))
  t.match(await laptop.try('aries setup'), { code: 1, stderr: '--downgrade' })
  const changeSchema = (by: number) =>
    server.run(`runuser -u aries -- /usr/lib/aries/libexec/node -e "
      new (require('node:sqlite').DatabaseSync)('/var/lib/aries/.aries/aries.db', { timeout: 5000 })
        .exec('UPDATE aries_meta SET value = value + ${by} WHERE name = \\'schema\\'')"`)
  await changeSchema(1)
  t.match(await laptop.try('aries setup --downgrade'), {
    code: 1,
    stderr: 'written by a newer Aries',
  })
  t.equal(
    await server.run('aries --version'),
    release(1),
    'nothing is installed that could not open the store',
  )
  await changeSchema(-1)
  await changeUnderLoad('aries setup --downgrade', release(0))
}

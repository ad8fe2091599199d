/** Set-up is killed when it announces each of its steps, and in each part of the installation. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  await laptop.run('aries init')
  const keys = new Set<string>()
  const noteKey = async () =>
    keys.add(await server.run('cat /etc/aries/aries.key 2>/dev/null || true'))
  const killAt = async (words: string, isDue = async () => true): Promise<void> => {
    const run = laptop.start(`aries setup ${server.login}`)
    let hasEnded = false
    void run.done.then(() => (hasEnded = true))
    await until(
      words,
      async () => hasEnded || (run.output().includes(words) && (await isDue())),
      120_000,
    )
    if (!hasEnded) run.kill()
    t.not(
      (await run.done).code,
      1,
      `killed at "${words}": ${run.output().trim().split('\n').at(-1)}`,
    )
    await noteKey()
  }
  for (const words of ['write config', 'mark the', 'sending node', 'sending Aries'])
    await killAt(words)
  await killAt('installing the package', async () => (await server.try('pidof dpkg')).code === 0)
  await server.cutPower()
  await server.boot()
  for (const words of ['cluster key', 'accept pushes', 'cluster file', 'start n1'])
    await killAt(words)

  await laptop.run(`aries setup ${server.login}; aries push`)
  await noteKey()
  t.equal(await lab.get(`http://${server.address}/`), 'hello')
  t.equal(keys.difference(new Set([''])).size, 1, 'it has made one key')

  await laptop.useLaterBuild()
  await killAt('restart n1')
  await laptop.run('aries setup')
  t.match(await laptop.run('aries setup'), 'nothing to do')
  t.equal(await lab.get(`http://${server.address}/`), 'hello', 'an upgrade is finished, too')
}

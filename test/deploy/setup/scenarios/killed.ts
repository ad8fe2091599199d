/** Set-up is killed before each of its steps, and in the middle of the long ones. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

/** From outside, a kill would often miss a short step. */
const KILL_AT_WORDS = `const { write } = process.stderr
process.stderr.write = function (text, ...rest) {
  if (String(text).includes(process.env.WORDS)) process.kill(process.pid, 'SIGKILL')
  return write.call(this, text, ...rest)
}`

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  await laptop.write({ '../kill.cjs': KILL_AT_WORDS })
  await laptop.run('aries init')
  const setUp = `aries setup ${server.login}`
  const killBefore = async (words: string): Promise<void> => {
    const code = await laptop.run(
      `WORDS='${words}' NODE_OPTIONS='--require /home/dev/kill.cjs' ${setUp} || echo $?`,
    )
    t.equal(code, '137', `killed before "${words}"`)
  }
  const killIn = async (words: string, onServer = 'true'): Promise<void> => {
    const run = laptop.start(setUp)
    const isDue = async () =>
      run.output().includes(words) && (await server.try(onServer)).code === 0
    await until(words, isDue, 120_000)
    run.kill()
    t.match(await run.done, { code: null }, `killed in "${words}"`)
  }

  for (const words of ['write config/aries', 'mark the', 'install Aries']) await killBefore(words)
  for (const words of ['sending node', 'sending Aries']) await killIn(words)
  await killIn('installing the package', 'test -d /usr/lib/aries')
  await server.cutPower()
  await server.boot()
  for (const words of ['cluster key', 'accept pushes']) await killBefore(words)
  const key = await server.run('cat /etc/aries/aries.key')
  for (const words of ['cluster file', 'start n1']) await killBefore(words)
  await killIn('start n1', 'test -e /etc/aries/set-up/aries-node@n1.json')

  await laptop.run(`${setUp}; aries push --trial 0`)
  t.equal(await lab.get(`http://${server.address}/`), 'hello')
  t.equal(await server.run('cat /etc/aries/aries.key'), key, 'it has made one key')

  await laptop.useLaterBuild()
  await killIn('restart n1')
  await laptop.run('aries setup')
  t.match(await laptop.run('aries setup'), 'nothing to do')
  t.equal(await lab.get(`http://${server.address}/`), 'hello', 'an upgrade is finished, too')
}

/** The growth is killed in each kind of its steps, while clients write. Two stores that both took writes would repeat a count. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import { failsNoRequest, initProduct, isWhole, setUp, withJournals } from '../cluster.ts'
import type { Lab } from '../lab.ts'

/** The script of the step has then begun. */
const INTO_STEP_MS = 150

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const open = () => lab.server({ firewall: false })
  const [a, b, c] = await Promise.all([open(), open(), open()])
  /** `killed.ts` has the installation. */
  const killed = new Set(['install Aries'])

  /** Resolves with whether the run has ended by itself. */
  async function runUntilNewStep(): Promise<boolean> {
    const run = laptop.start(`aries setup ${b.login} ${c.login}`)
    let hasEnded = false
    void run.done.then(() => (hasEnded = true))
    const newStep = () =>
      Array.from(
        run.output().matchAll(/^\[\d+\/\d+\] (?:\S+: )?(install Aries|wait for|.*)/gm),
        ([, title]) => title!,
      ).find((title) => !killed.has(title))
    await until('a further step begins', () => hasEnded || newStep() !== undefined, 300_000)
    const title = newStep()
    if (title !== undefined) killed.add(title)
    await sleep(INTO_STEP_MS)
    if (!hasEnded) run.kill()
    const { code } = await run.done
    if (code) throw new Error(run.output())
    t.comment(`killed at "${title}"`)
    return code === 0
  }

  await withJournals(t, [a, b, c], async () => {
    await initProduct(lab)
    await laptop.run(`aries setup ${a.login}; aries push`)
    await failsNoRequest(t, 'a growth that is killed', a.address, async () => {
      while (!(await runUntilNewStep()));
    })
    await isWhole(lab, c)
    t.match(await setUp(t, lab), 'nothing to do')

    const login = `runuser -u guest -- env -C / PGCONNECT_TIMEOUT=2 PGPASSWORD=pgautofailover_monitor psql -p 7332 -U pgautofailover_monitor postgres -c SELECT`
    t.match(
      await c.try(`${login} -h ${a.address}`),
      { stderr: 'timeout' },
      'the public login is closed',
    )
    for (const server of [a, b])
      for (const host of ['/run/postgresql', '127.0.0.1'])
        t.match(await server.try(`${login} -h ${host}`), { stderr: 'rejects' }, `also at ${host}`)

    await laptop.useLaterBuild()
    await failsNoRequest(t, 'an upgrade', a.address, () => setUp(t, lab))
    t.match(await setUp(t, lab), 'nothing to do')
  })
}

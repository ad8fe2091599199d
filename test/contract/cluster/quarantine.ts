import type { Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import type { TestCluster } from '../../helpers/cluster.ts'
import { Client, OpenLoop } from '../../helpers/load.ts'
import { until } from '../../helpers/until.ts'

/** A worker that crashes its process again and again is alone there. */
export async function aloneAfterCrashes(t: Test, cluster: TestCluster): Promise<void> {
  const client = new Client(cluster.url)
  t.teardown(() => client.close())
  const processOf = async (key: string): Promise<string> => {
    const { status, body } = await client.send('GET', `/deadly/${key}`)
    t.equal(status, 200, body)
    return body
  }
  const die = async (): Promise<void> => {
    const { status, body } = await client.send('GET', '/deadly/poison?die')
    t.match([status, body], [502, 'ARIES_E_PROCESS_DIED'])
  }
  const load = new OpenLoop(50, (n) =>
    client.send('GET', `/deadly/k${n % 5}`).then(() => undefined),
  )
  load.start()
  t.teardown(() => load.stop())

  const first = await processOf('a')
  t.equal(await processOf('poison'), first)
  await die()
  const next = await processOf('a')
  t.not(next, first, 'it took the others along')
  await die()
  t.not(await processOf('poison'), next, 'it has a process to itself')
  t.equal(await processOf('a'), next, 'the others go on where they are')

  const quarantined = cluster.logs(Number.POSITIVE_INFINITY).match(/ARIES_E_QUARANTINED/g)
  t.equal(quarantined?.length, 1, 'no other was taken for it')
  cluster.setClasses({ deadly: { stay: true } })
  for (const key of ['poison', 'a']) {
    await until(`${key} has moved`, async () => {
      return (await cluster.post(`/api/workers/deadly/${key}/move`, { to: 'n2' })).status === 200
    })
  }
  t.not(await processOf('poison'), await processOf('a'), 'so it is where it moves')
  await until('`aries ps` shows it', async () => {
    const { stdout } = await aries(['ps', '--admin', cluster.adminAddress])
    return /deadly\/poison .*quarantined/.test(stdout)
  })
}

import type { Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import type { TestCluster } from '../../helpers/cluster.ts'
import { Client, OpenLoop } from '../../helpers/load.ts'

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

  const { node } = await client.send('GET', '/deadly/poison')
  const move = async (key: string, to: string): Promise<void> => {
    t.match(await cluster.post(`/api/workers/deadly/${key}/move`, { to }), { status: 200 })
  }
  await processOf('a')
  await move('a', node!)
  const first = await processOf('a')
  t.equal(await processOf('poison'), first)
  await die()
  const next = await processOf('a')
  t.not(next, first, 'it took the others along')
  await die()
  t.not(await processOf('poison'), next, 'it has a process to itself')
  t.equal(await processOf('a'), next, 'the others go on where they are')

  const quarantined = cluster.logs().match(/ARIES_E_QUARANTINED/g)
  t.equal(quarantined?.length, 1, 'no other was taken for it')
  const other = node === 'n1' ? 'n2' : 'n1'
  await move('poison', other)
  await move('a', other)
  t.not(await processOf('poison'), await processOf('a'), 'so it is where it moves')
  const { stdout } = await aries(['ps', '--admin', cluster.adminAddress])
  t.match(stdout, /deadly\/poison .*quarantined/)
}

/** A front whose network is bad hands over its virtual IPs. A path that is bad between two members is only named. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { isInstalled } from '../../addresses/programs.ts'
import { PORTS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { inOwnNetwork, SWITCH_ADDRESS, SWITCH_SUBNET } from '../../helpers/machines.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { keepAsking } from '../../helpers/steady-load.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps() || (!isInstalled('nft') && 'needs nftables')
const ADDRESSES = ['10.77.0.101', '10.77.0.102', '10.77.0.103']

/** Full packets between the two vanish, and small ones pass. Returns the repair, which the end of the test makes, too. */
function dropLargePackets(t: Test, one: string, other: string): () => void {
  const rules = ['prerouting', 'output'].flatMap((hook) => [
    `add chain bridge large ${hook} { type filter hook ${hook} priority 0; }`,
    `add rule bridge large ${hook} ip saddr ${one} ip daddr ${other} meta length > 1400 drop`,
    `add rule bridge large ${hook} ip saddr ${other} ip daddr ${one} meta length > 1400 drop`,
  ])
  execFileSync('nft', [['add table bridge large', ...rules].join('; ')])
  const repair = (): void =>
    void execFileSync('nft', ['add table bridge large; delete table bridge large'])
  t.teardown(repair)
  return repair
}

t.test('fronts compare how their requests fare', { skip }, async (t) => {
  const rig = await Rig.create({
    heuristics: 'sickness',
    fronts: 3,
    hasNode: true,
    virtualAddresses: ADDRESSES,
    config: { front: { shards: 1 }, routes: [{ path: '/page', task: './page.mjs' }] },
  })
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    return rig.stop()
  })
  writeFileSync(join(rig.folder, 'page.mjs'), `export default () => new Response('x'.repeat(8000))`)
  await rig.startAll()
  const holders = (): string[] => ADDRESSES.flatMap((address) => rig.machinesWith(address))
  await until('each front has an address', () => new Set(holders()).size === ADDRESSES.length)
  let served = 0
  const clients = ADDRESSES.flatMap((address) =>
    Array.from({ length: 10 }, () => async (signal: AbortSignal) => {
      await (await fetch(`http://${address}:${PORTS.http}/page`, { signal })).text()
      served++
    }),
  )
  keepAsking(t, clients)
  await until('the fronts have served for a while', () => served > 5 * clients.length)
  const status = async (): Promise<string> => (await rig.aries('f3', 'status')).stdout

  await t.test('a bad path is named, and nobody leaves', async (t) => {
    const repair = dropLargePackets(t, rig.hostOf('f2'), SWITCH_ADDRESS)
    // The test is at the switch, too, and the metrics fill large packets.
    await until('f2 names the path', () => /the path between f2 and n1 is bad/.test(rig.log('f2')))
    repair()
    t.match(await rig.read('f2', '/metrics'), /^aries_member_bad_path\{node="n1".*\} 1$/m)
    t.match(
      (await rig.status('f2')).notes.join(),
      /path between f2 and n1 is bad: .*requests to n1/,
    )
    t.equal(new Set(holders()).size, ADDRESSES.length)
    t.notMatch(rig.logs(1_000), /is sick/)
  })

  await t.test('a front whose own network is bad leaves', async (t) => {
    const repair = dropLargePackets(t, rig.hostOf('f1'), '10.77.0.0/24')
    await until('the others have all addresses', () => {
      const now = holders()
      return now.length === ADDRESSES.length && !now.includes('f1')
    })
    repair()
    const text = await status()
    t.match(text, /^f1 +front +alive, sick /m)
    t.match(text, /f1: this front is sick, and has left service for a while: .*requests to n1/)
    await rig.succeed('f1', 'undrain', 'f1')
    t.notMatch(await status(), /is sick/)
  })
})

t.test('a path that is bad only between two nodes is named', { skip }, async (t) => {
  const rig = await Rig.create({
    heuristics: 'sickness',
    fronts: 3,
    hasNodes: true,
    virtualAddresses: [],
    config: { front: { shards: 1 }, routes: [{ path: '/page', task: './page.mjs' }] },
  })
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    return rig.stop()
  })
  const store = await startPostgres({ at: { host: SWITCH_ADDRESS, from: SWITCH_SUBNET } })
  t.teardown(() => store.stop())
  rig.configure({ store: store.url })
  writeFileSync(join(rig.folder, 'page.mjs'), `export default () => new Response('ok')`)
  await Promise.all([...rig.nodes, 'f3'].map((id) => rig.start(id)))
  const ask = async (signal: AbortSignal): Promise<void> =>
    void (await (await fetch(`http://${rig.hostOf('f3')}:${PORTS.http}/page`, { signal })).text())
  keepAsking(t, [ask, ask, ask, ask])
  dropLargePackets(t, rig.hostOf('n1'), rig.hostOf('n2'))
  const named =
    /the path between (n1 and n2|n2 and n1) is bad: probes of 4 kB get no answer, those to other machines take \d+ ms/
  await until('the status names the path', async () =>
    named.test((await rig.aries('f3', 'status')).stdout),
  )
  t.notMatch(rig.logs(1_000), /is sick/)
})

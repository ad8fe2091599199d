/** What fronts that share a virtual IP do without a setting. They have `times: 'production'`, so this file runs alone. */
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { HELD_ROUTE, HeldAnswers } from '../../addresses/held-answers.ts'
import { isInstalled } from '../../addresses/programs.ts'
import { ADDRESS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { inOwnNetwork } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps() || (!isInstalled('nft') && 'needs nftables')

t.test('two fronts', { skip }, async (t) => {
  const rig = await Rig.create({
    fronts: 2,
    isPatient: false,
    virtualAddresses: [{ address: ADDRESS, failback: false }],
    config: {
      front: { shards: 1, drainTimeoutMs: 1_000, moveTimeoutMs: 1_000 },
      routes: [HELD_ROUTE],
    },
  })
  const upstream = new HeldAnswers()
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    upstream.close()
    return rig.stop()
  })
  const standsBy = (id: string): Promise<void> =>
    until(`${id} stands by`, async () =>
      (await rig.aries(id, 'status')).stdout.includes(`${id}: stands by`),
    )
  await rig.start('f1')
  await rig.holder(ADDRESS)
  await rig.start('f2')
  await standsBy('f2')

  await t.test('a pause of a second moves no virtual IP', async (t) => {
    const answers = await upstream.start(ADDRESS)
    rig.signalAll('f1', 'SIGSTOP')
    await sleep(1_000)
    rig.signalAll('f1', 'SIGCONT')
    t.same(await answers.end(), [])
    t.match(await rig.read('f2', '/metrics'), /^aries_front_address_takeovers_total\S* 0$/m)
  })

  await t.test('a drain lets running responses finish', async (t) => {
    const answers = await upstream.start(ADDRESS)
    const drained = rig.aries('f1', 'drain', 'f1')
    await rig.holder(ADDRESS, (id) => id === 'f2')
    t.same(await answers.end(), [])
    t.match(await drained, { code: 0, stdout: /f2 passed the packets of old connections on/ })
  })

  await t.test('without nftables, only a drain that cuts responses complains', async (t) => {
    const folder = t.testdir()
    symlinkSync(process.execPath, join(folder, 'node'))
    await rig.end('f1', 'SIGTERM')
    await rig.start('f1', ['env', `PATH=${folder}`])
    await standsBy('f1')
    t.match(await rig.aries('f2', 'drain', 'f2'), { code: 0, stdout: /moved to f1\n {2}its mach/ })
    await rig.succeed('f2', 'undrain', 'f2')
    await standsBy('f2')
    const answers = await upstream.start(ADDRESS)
    t.notMatch((await rig.aries('f1', 'status')).stdout + rig.logs(1_000), /passing on/)
    const { code, stdout } = await rig.aries('f1', 'drain', 'f1')
    t.equal(code, 1)
    t.match(stdout, `${answers.count} running responses did not move`, 'also with TLS and HTTP/2')
    t.match(stdout, /at f1, `nft` is not in the PATH; install nftables/)
    t.equal((await answers.ended()).length, answers.count)
  })
})

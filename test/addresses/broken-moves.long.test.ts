/** `npm run bench -- handover --only steps` breaks a move at every step, and measures. */
import t from 'tap'
import { inOwnNetwork } from '../helpers/machines.ts'
import { breakagesAt, breakMove, startPausingFronts } from './broken-moves.ts'
import { isInstalled } from './programs.ts'
import { whyNoVirtualIps } from './rig.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps() || (!isInstalled('nft') && 'needs nftables')

t.test('the fronts recover from a failure while they pass packets on', { skip }, async (t) => {
  const rig = await startPausingFronts(true)
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    return rig.stop()
  })
  for (const breakage of breakagesAt(['handedHere', 'follow'])) {
    const { step, victim, loses } = breakage
    await t.resolves(breakMove(rig, breakage), `the ${victim} loses its ${loses} at ${step}`)
  }
})

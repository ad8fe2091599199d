import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { startFront } from '../../helpers/front.ts'

t.test('`aries restart` says so if a lone front leaves it nothing to do', async (t) => {
  const front = await startFront(t, { routes: [{ path: '/', respond: { status: 200 } }] })
  const { code, stderr } = await aries(['restart', '--admin', front.admin])
  t.equal(code, 0)
  t.match(stderr, /nothing was restarted.*aries restart f1/)
})

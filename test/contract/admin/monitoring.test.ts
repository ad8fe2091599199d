import { type AddressInfo, createServer } from 'node:net'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { TestFront } from '../../helpers/front.ts'
import { listen } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

t.test('a taken monitoring port is a warning, until it is free', async (t) => {
  const other = createServer()
  // The system chooses a port above those of the members.
  await listen(t, other, { port: 0 })
  const { port } = other.address() as AddressInfo
  const front = new TestFront()
  t.teardown(() => front.remove())
  const routes = [{ path: '/*', respond: { status: 200 } }]
  await front.start({ routes })
  const portOffset = port - Number(front.admin.split(':')[1])
  await front.reload({ routes, admin: { monitoring: { from: ['127.0.0.1'], portOffset } } })
  const check = () => aries(['status', '--check', '--admin', front.admin])
  await until('the check fails', async () => (await check()).code === 1)
  t.match((await check()).stdout, 'f1: its monitoring port is not open')
  other.close()
  await until('the check passes', async () => (await check()).code === 0)
  t.equal((await fetch(`http://127.0.0.1:${port}/readyz`)).status, 200)
})

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { stringify } from 'yaml'
import { Authority, mountFiles } from '../../helpers/authority.ts'
import { startFront } from '../../helpers/front.ts'
import { Operator } from '../../helpers/operator.ts'
import { until } from '../../helpers/until.ts'

t.test('only a certificate with one of the names gets the key', async (t) => {
  const folder = t.testdir({ ca: {} })
  const authority = new Authority(join(folder, 'ca'))
  const filesOf = (name: string) =>
    mountFiles(join(folder, name), { ...authority.issue(`DNS:${name}`), ca: authority.ca })
  const front = await startFront(t, {
    routes: [{ path: '/', respond: {} }],
    certificate: { ...filesOf('f1.shop.internal'), names: ['*.shop.internal'] },
  })
  await until(
    'it has a key',
    async () => (await front.get<{ accepts: [] }>('/api/keys')).accepts.length > 0,
  )
  const asks = (name: string) => {
    const file = join(folder, `${name}.yaml`)
    writeFileSync(file, stringify({ certificate: { ...filesOf(name), names: ['*'] } }))
    // Jobs need the key also on this machine. A front alone then finds no node for them.
    return new Operator(front.admin, { env: { ARIES_CONFIG: file } }).types('jobs')
  }
  t.match(await asks('ops.shop.internal'), { stderr: 'no node is alive' })
  t.match(await asks('ops.other.internal'), { stderr: 'ARIES_E_CERTIFICATE' })
})

import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import t from 'tap'
import { FrontLink } from '../../src/front/addresses/front-links.ts'
import { type PassageMethods, Passages } from '../../src/front/addresses/passages.ts'

const ADDRESS = '10.0.0.100'

function passagesOf(listener: string): Passages {
  const config = {
    front: { passOn: true },
    map: { virtualAddresses: [ADDRESS] },
    listeners: [{ http: `${listener}:80` }],
  }
  return new Passages({ self: 'f1', config: () => config as never, shards: () => [], onLost() {} })
}

t.test('a front of 0.8.0 gets no call that it would never answer', async (t) => {
  const server = createServer((socket) => new FrontLink(socket).port.serve({ ping: () => {} }))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const link = new FrontLink<PassageMethods>(socket)
  t.teardown(() => {
    link.close('the test is over')
    server.close()
  })
  await t.rejects(passagesOf('0.0.0.0').open(ADDRESS, 'f2', link), /f2 runs a release before 0.9.0/)
})

t.test('a listener at the address itself rules passing out', async (t) => {
  t.equal(passagesOf('0.0.0.0').whyNot(ADDRESS), undefined)
  t.match(passagesOf(ADDRESS).whyNot(ADDRESS), /a listener is bound to the address itself/)
})

import t from 'tap'
import { Passages } from '../../src/front/addresses/passages.ts'

const ADDRESS = '10.0.0.100'

function passagesOf(listener: string): Passages {
  const config = {
    front: { passOn: true },
    map: { virtualAddresses: [ADDRESS] },
    listeners: [{ http: `${listener}:80` }],
  }
  return new Passages({ self: 'f1', config: () => config as never, shards: () => [], onLost() {} })
}

t.test('a listener at the address itself rules passing out', async (t) => {
  t.equal(passagesOf('0.0.0.0').whyNot(ADDRESS), undefined)
  t.match(passagesOf(ADDRESS).whyNot(ADDRESS), /a listener is bound to the address itself/)
})

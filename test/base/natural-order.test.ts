import t from 'tap'
import { compareNaturally } from '../../src/base/natural-order.ts'

t.test('ids and versions have the order that a collator gives them', async (t) => {
  const { compare } = new Intl.Collator('en', { numeric: true })
  const ids = ['n10', 'n9', 'n', 'n-2', 'n1a', 'n1-b', 'na', 'f2', 'eu-10-n2', 'eu-9-n11', 'n1']
  const versions = ['24.22.3', '24.9.30', '3.5', '3.5.0', '3.0.15+quic', '3.10.1', '26.13.1']
  for (const texts of [ids, versions]) {
    t.strictSame(texts.toSorted(compareNaturally), texts.toSorted(compare))
  }
  t.equal(compareNaturally('n1', 'n1'), 0)
})

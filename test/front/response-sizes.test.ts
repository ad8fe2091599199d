import t from 'tap'
import { ResponseSizes } from '../../src/front/copies/response-sizes.ts'

await t.test('a kind of path is large until it has had small responses in a row', async (t) => {
  const sizes = new ResponseSizes()
  sizes.onSmall('/videos/1')
  t.notOk(sizes.areLarge('/videos/1'))
  sizes.onLarge('/videos/1')
  sizes.onSmall('/videos/2')
  t.ok(sizes.areLarge('/videos/3'))
  t.notOk(sizes.areLarge('/cart'))
  for (let i = 0; i < 20; i++) sizes.onSmall('/videos/2')
  t.notOk(sizes.areLarge('/videos/3'))
})

/** A trial counts the errors of methods that clients suffer, and not those that callers handle by design. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { Deploying } from './deploying.ts'

const MARKED = "Object.assign(new Error('unknown coupon'), { code: 'UNKNOWN' })"

const shop = (method: string): string => `import { Worker } from 'aries'
class Expired extends Error {}
export default class extends Worker {
  fetch() {}
  ${method}
}`
/** Calls the shop, and answers with `onError` if that throws. */
const price = (onError: string): string => `let count = 0
export default (request, { workers }) =>
  workers.get('shop', 'a').call.coupon(count++).then((value) => Response.json(value), () => ${onError})`
const HANDLES = price('Response.json(0)')

const deploying = await Deploying.start(t, {}, { shop: shop('') })
const { cluster } = deploying
const deploy = (trial: string) =>
  aries(['deploy', '--trial', trial, '--admin', cluster.adminAddress])

const statuses = new Set<number | undefined>()
let isOver = false
t.teardown(() => {
  isOver = true
})
async function keepAsking(): Promise<void> {
  while (!isOver) {
    const response = await fetch(`${cluster.url}/greet`).catch(() => undefined)
    await response?.arrayBuffer().catch(() => undefined)
    statuses.add(response?.status)
    await sleep(25)
  }
}
void keepAsking()

await t.test(
  'a new method that mostly throws is accepted if its caller handles that',
  async (t) => {
    const coupon = `coupon(n) {
    if (n % 10 === 0) return 10
    throw [${MARKED}, new Expired(), new Error('used up')][n % 3]
  }`
    deploying.write('shop.js', shop(coupon))
    deploying.write('greet.js', HANDLES)
    t.match(await deploy('36s'), { code: 0, stdout: 'is accepted' })
    t.same([...statuses], [200])
  },
)

await t.test('a fault of the code is undone although its caller catches it', async (t) => {
  deploying.write('shop.js', shop('coupon(n) { return n.missing.value }'))
  t.match(await deploy('1h'), { code: 1, stdout: /is undone.*calls of shop.*undefined/s })
})

await t.test('an error with a code is undone if it reaches the clients', async (t) => {
  deploying.write('shop.js', shop('coupon() { return 10 }'))
  deploying.write('greet.js', price("new Response('sorry', { status: 500 })"))
  t.match(await deploy('0'), { code: 0 })
  deploying.write('shop.js', shop(`coupon() { throw ${MARKED} }`))
  t.match(await deploy('1h'), { code: 1, stdout: /is undone.*calls of shop.*unknown coupon/s })
})

await t.test('a method that used to answer is undone if it refuses every call', async (t) => {
  deploying.write('shop.js', shop('coupon() { return 10 }'))
  deploying.write('greet.js', price("new Response('no such coupon', { status: 404 })"))
  t.match(await deploy('0'), { code: 0 })
  deploying.write('shop.js', shop(`coupon() { throw ${MARKED} }`))
  t.match(await deploy('40s'), { code: 1, stdout: /is undone.*calls of shop.*unknown coupon/s })
})

await t.test('an error of JavaScript or Node is a fault, whatever its class', async (t) => {
  const coupon = `coupon(n) {
    if (n % 10 === 0) return 10
    if (n % 3 === 0) return decodeURIComponent('10%')
    return n % 3 === 1 ? new Date(Number.NaN).toISOString() : structuredClone(() => 10)
  }`
  deploying.write('shop.js', shop(coupon))
  t.match(await deploy('40s'), { code: 1, stdout: /is undone.*calls of shop/s })
})

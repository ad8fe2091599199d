import t from 'tap'
import { Arrivals } from '../../src/front/addresses/arrivals.ts'

const at = { address: '10.0.0.100' }
const [offer, batch, commit] = [
  { waitMs: 1_000 },
  { packed: new Uint8Array() },
  { term: 2, left: [] },
].map((params) => ({ ...at, ...params })) as never[]

/** `calls`: what its shard and its holder are told. */
function target(failure?: Error) {
  const calls: string[] = []
  const call = async (name: string): Promise<void> => {
    calls.push(name)
    if (failure && name === 'handedHere') throw failure
  }
  const port = { call, tell: call } as never
  const shards = [port]
  const arrivals = new Arrivals({
    shards: () => [...shards],
    holder: () => port,
    refusal: () => undefined,
    queueBytesMax: () => undefined,
    onArrived: () => {},
  })
  return { arrivals, calls, shards }
}

t.test('the sockets of an attempt whose link has died in silence are never resumed', async (t) => {
  const { arrivals, calls } = target()
  const [dead, next] = [arrivals.methodsFor({}), arrivals.methodsFor({})]
  dead.offer(offer!)
  await dead.restore(batch!)
  next.offer(offer!)
  t.throws(() => dead.restore(batch!), /no longer expects/)
  t.match(await dead.commit(commit!), 'no longer expects')
  await next.restore(batch!)
  t.equal(await next.commit(commit!), null)
  t.strictSame(calls, ['restore', 'discard', 'restore', 'handedHere', 'arrive'])
})

t.test('a front that refuses at the last moment has resumed nothing', async (t) => {
  const { arrivals, calls } = target(new Error('eth0 is down'))
  const methods = arrivals.methodsFor({})
  methods.offer(offer!)
  t.match(await methods.commit(commit!), 'eth0 is down')
  t.strictSame(calls, ['handedHere', 'discard'])
})

t.test('a front whose shard has crashed with restored sockets refuses', async (t) => {
  const { arrivals, calls, shards } = target()
  const methods = arrivals.methodsFor({})
  methods.offer(offer!)
  await methods.restore(batch!)
  shards.pop()
  t.match(await methods.commit(commit!), 'a shard has ended')
  t.strictSame(calls, ['restore', 'discard'])
})

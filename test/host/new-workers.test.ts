import t, { type Test } from 'tap'
import { machineMs } from '../../src/base/machine-clock.ts'
import type { ClassConfig } from '../../src/config/schema.ts'
import type { ClaimRequest, ClaimResult } from '../../src/store/store.ts'
import { HEADER } from '../../src/wire/headers.ts'
import { isDrawn } from '../../src/wire/trial-lot.ts'
import { type Answer, SpoiledHost, setupOf } from '../helpers/host-in-process.ts'
import { stopTime } from '../helpers/stopped-time.ts'
import { until } from '../helpers/until.ts'

const a = { class: 'counter', key: 'a' }

/** A host that may claim new workers, and its claims. `hold` delays their answers. */
async function start(t: Test) {
  const host = await SpoiledHost.start(t)
  // A claim whose answer takes a second is given up.
  const clock = stopTime(t)
  const { store } = host
  const claims: ClaimRequest[] = []
  const held = { hold: undefined as Promise<void> | undefined, applied: 0, isLost: false }
  const claim = store.claim.bind(store)
  store.claim = async (request: ClaimRequest): Promise<ClaimResult> => {
    claims.push(request)
    const result = await claim(request)
    held.applied++
    await held.hold
    if (held.isLost) throw new Error('the answer was lost')
    return result
  }
  const allow = (mayClaim = true): void => {
    host.ipc.tell('read-lease', { atMs: machineMs() + 60_000, mayClaim })
  }
  allow()
  const address = `n1;127.0.0.1:${host.port}`
  const ask = (id = a, to = address): Promise<Answer> =>
    host.request(id, { method: 'POST', headers: { [HEADER.epoch]: '0', [HEADER.claim]: to } })
  const open = (epoch: number, id = a) => host.ipc.call('open', { id, epoch })
  const forget = (epoch: number) => host.ipc.call('forget', { id: a, epoch })
  return { host, clock, claims, held, allow, ask, open, forget, address }
}

function gate(): { closed: Promise<void>; open: () => void } {
  const { promise, resolve } = Promise.withResolvers<void>()
  return { closed: promise, open: () => resolve() }
}

const valueIn = ({ body }: Answer): unknown => (JSON.parse(body) as { value: number }).value

t.test('a worker that exists is not opened, wherever it is', async (t) => {
  const { host, ask } = await start(t)
  const incarnation = await host.store.register('n2', 60_000)
  const by = { node: 'n2', incarnation, host: 1, mode: 'takeover', fromEpoch: 0 } as const
  await host.store.claim({ id: a, ...by })
  t.equal((await ask()).status, 421)
  await host.store.leave('n2', incarnation)
  t.equal((await ask()).status, 421, 'its last owner is gone, and it may have a state')
  t.match(await host.store.owner(a), { node: 'n2', epoch: 1 })
  t.notOk(host.sent.some(({ type }) => type === 'claimed'))
})

t.test('nothing is claimed without permission, or for another host', async (t) => {
  const { host, claims, ask, allow } = await start(t)
  t.equal((await ask(a, 'n2;127.0.0.1:1')).status, 421)
  allow(false)
  t.equal((await ask()).status, 421)
  allow()
  host.ipc.tell('read-lease', { atMs: machineMs() - 1_000, mayClaim: true })
  t.equal((await ask()).status, 421, 'the control loop has been silent')
  allow()
  host.ipc.tell('claim-none')
  t.equal((await ask()).status, 421)
  t.equal(claims.length, 0)
  allow()
  t.equal((await ask()).status, 200)
})

t.test('the workers that a trial draws are left to the control loop', async (t) => {
  const { host, ask, allow } = await start(t)
  const ids = Array.from({ length: 200 }, (_, i) => ({ class: 'counter', key: `k${i}` }))
  const { drawn, others } = Object.groupBy(ids, ({ key }) =>
    isDrawn(`counter/${key}`, 'trial') ? 'drawn' : 'others',
  )
  host.ipc.tell('read-lease', { atMs: machineMs() + 60_000, mayClaim: true, drawingTrial: 'trial' })
  t.equal((await ask(drawn![0])).status, 421)
  t.equal((await ask(others![0])).status, 200)
  allow()
  t.equal((await ask(drawn![0])).status, 200, 'the trial has ended')
})

t.test('nothing is claimed of a class that is particular about its place', async (t) => {
  const { host, claims, ask } = await start(t)
  const { classes } = setupOf('n1', 1)
  const options: Partial<ClassConfig>[] = [
    { pin: ['n1'] },
    { near: { node: 'n1' } },
    { spread: true },
    { perNodeMax: 9 },
    { isolation: 'process' },
  ]
  for (const option of options) {
    const declared = classes.map(([name, config]) => [name, { ...config, ...option }] as const)
    host.ipc.tell('declare', { classes: declared })
    t.equal((await ask()).status, 421, Object.keys(option).join())
  }
  t.equal(claims.length, 0)
})

t.test('orders of the control loop wait for a pending claim', async (t) => {
  const { host, held, ask, open, forget } = await start(t)
  const answer = gate()
  held.hold = answer.closed
  const asked = ask()
  await until('the store has applied the claim', () => held.applied === 1)
  // The control loop sees the claim in the store before the host gets the answer.
  const opening = open(1)
  const forgetting = forget(2)
  answer.open()
  await opening
  await forgetting
  await asked
  t.match(
    host.sent.filter(({ type }) => type === 'claimed' || type === 'gone'),
    [{ type: 'claimed' }, { type: 'gone', id: a, why: 'fenced' }],
  )
  held.hold = undefined
  t.equal((await host.request(a)).status, 421, 'another node has it')
})

t.test(
  'a worker that the node has taken back from a stalled host does not stay open',
  async (t) => {
    const { host, open, forget } = await start(t)
    const by = { node: 'n1', incarnation: 1, host: 1, mode: 'takeover', fromEpoch: 0 } as const
    await host.store.claim({ id: a, ...by })
    // When the host runs again, it reads both orders at once.
    await Promise.all([open(1), forget(2)])
    t.equal((await host.request(a)).status, 421, 'another node may have it')
  },
)

t.test('leaves a claim with a lost or late answer to the control loop', async (t) => {
  const { host, clock, held, ask, open } = await start(t)
  held.isLost = true
  t.equal((await ask()).status, 421)
  held.isLost = false
  t.equal((await ask()).status, 421, 'it exists now')
  t.notOk(host.sent.some(({ type }) => type === 'claimed'))
  await open(1)
  t.equal(valueIn(await ask()), 1)

  const late = gate()
  held.hold = late.closed
  const b = { class: 'counter', key: 'b' }
  const { applied } = held
  const asked = ask(b)
  await until('the store has applied the claim', () => held.applied > applied)
  clock.runUntil(1_050)
  late.open()
  t.equal((await asked).status, 421)
})

t.test('a node that is fenced during a claim does not open the worker', async (t) => {
  const { host, held, ask } = await start(t)
  const answer = gate()
  held.hold = answer.closed
  const asked = ask()
  await until('the store has applied the claim', () => held.applied === 1)
  host.ipc.tell('fenced')
  answer.open()
  t.equal((await asked).status, 421)
  t.notOk(host.sent.some(({ type }) => type === 'claimed'))
})

t.test('a request that another host may have applied is refused', async (t) => {
  const { host, ask, open } = await start(t)
  const again = { method: 'POST', headers: { [HEADER.epoch]: '0', [HEADER.ifNew]: '1' } }
  await ask()
  t.equal(valueIn(await host.request(a, again)), 2, 'the worker has only been here')

  const b = { class: 'counter', key: 'b' }
  const incarnation = await host.store.register('n2', 60_000)
  const by = { node: 'n2', incarnation, host: 1, mode: 'takeover' } as const
  await host.store.claim({ id: b, fromEpoch: 0, ...by })
  const turn = { id: b, epoch: 1, seq: 1, version: 1, set: [], remove: [] }
  t.same(await host.store.commit('n2', incarnation, [turn]), ['ok'])
  await host.store.leave('n2', incarnation)
  const own = { node: 'n1', incarnation: 1, host: 1, mode: 'takeover' } as const
  t.match(await host.store.claim({ id: b, fromEpoch: 1, ...own }), { ok: true, epoch: 2 })
  await open(2, b)
  const refused = await host.request(b, again)
  t.equal(refused.headers.get(HEADER.fault), 'ARIES_E_OUTCOME_UNKNOWN')
  t.equal((await host.request(b, { method: 'POST' })).status, 200)
})

t.test(
  'a guess with a body is refused, not sent on: the front may send it to the owner itself',
  async (t) => {
    const { host, address } = await start(t)
    const incarnation = await host.store.register('n2', 60_000)
    const by = { node: 'n2', incarnation, host: 1, mode: 'takeover', fromEpoch: 0 } as const
    await host.store.claim({ id: a, ...by })
    const headers = { [HEADER.epoch]: '0', [HEADER.claim]: address }
    const { status, headers: told } = await host.request(a, { method: 'POST', headers, body: 'x' })
    t.same([status, told.get(HEADER.fault)], [421, 'ARIES_E_NOT_OWNER'])
  },
)

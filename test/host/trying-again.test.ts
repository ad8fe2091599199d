/** Events that no client can repeat: their worker retries them. */
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { machineMs } from '../../src/base/machine-clock.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { SessionClient } from '../helpers/session-client.ts'
import { until } from '../helpers/until.ts'

const POST = { method: 'POST' }

/** A host with this worker and a client of it. */
async function open(t: Test, name: string): Promise<{ host: SpoiledHost; guest: SessionClient }> {
  const host = await SpoiledHost.start(t)
  await host.open({ class: name, key: 'k' })
  const guest = await SessionClient.open(t, host.port, `${name}/k`)
  return { host, guest }
}

/** Runs the timers of so many attempts. */
async function attempts(host: SpoiledHost, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await until('tried again', () => host.ring(1_000) > 0)
}

/** Resolves when the host reports that so much mail waits for the worker. */
function untilWaiting(host: SpoiledHost, count: number): Promise<void> {
  return until('the messages wait', () => {
    const stats = JSON.stringify(host.sent.findLast(({ type }) => type === 'stats'))
    return Array.from(stats.matchAll(/"queued":(\d+)/g)).some(([, n]) => Number(n) >= count)
  })
}

t.test('messages that nobody confirms, because the store and the node are late', async (t) => {
  const { host, guest } = await open(t, 'probe')
  const other = { class: 'counter', key: 'a' }
  await host.open(other)
  const store = Promise.withResolvers<void>()
  host.hold = store.promise
  const write = host.request(other, POST)
  await until('the record is with the store', () => host.records > 0)
  host.passSilence()
  host.ipc.tell('read-lease', { atMs: machineMs() - 10_000 })
  for (const bytes of [1, 2]) guest.say(`say ${bytes} bytes`)
  await untilWaiting(host, 2)
  t.same(guest.received, [])
  host.ipc.tell('read-lease', { atMs: machineMs() + 60_000 })
  store.resolve()
  await write
  guest.say('say 3 bytes')
  await until('answered', () => {
    host.ring(1_000)
    return guest.received.length === 3
  })
  t.same(guest.received, ['x', 'xx', 'xxx'])
  t.same(guest.faults, [])
})

for (const name of ['diary', 'durable-diary']) {
  t.test(`${name}: retries turns while the disk is full`, async (t) => {
    const folder = t.testdir()
    const { host, guest } = await open(t, name)
    const id = { class: name, key: 'k' }
    process.env['TMPDIR'] = join(folder, 'missing')
    for (const text of ['a', 'b']) guest.say(text)
    // More attempts than an alarm has if its worker throws.
    t.equal((await host.request(id, POST)).status, 200)
    await attempts(host, 15)
    process.env['TMPDIR'] = folder
    const events = async (): Promise<string[]> =>
      (await host.request(id)).body.split(',').toSorted()
    await until('all was written', async () => {
      host.ring(1_000)
      return (await events()).length === 3
    })
    t.same(await events(), ['a', 'b', 'rang'])
    await until('answered', () => guest.received.length === 2)
    t.same(guest.received, ['wrote a', 'wrote b'])
    t.same(guest.faults, [])
  })

  t.test(`${name}: a client leaves while the disk is full`, async (t) => {
    const folder = t.testdir()
    const { host, guest } = await open(t, name)
    process.env['TMPDIR'] = join(folder, 'missing')
    guest.leave()
    await attempts(host, 3)
    process.env['TMPDIR'] = folder
    await until('written', async () => {
      host.ring(1_000)
      return (await host.request({ class: name, key: 'k' })).body === 'closed'
    })
  })
}

function untilInDoubt(host: SpoiledHost): Promise<void> {
  const id = { class: 'lounge', key: 'k' }
  return until('it refuses reads', async () => (await host.request(id)).status === 421)
}

t.test('messages count once although the store fails or its answer is lost', async (t) => {
  const { host, guest } = await open(t, 'lounge')
  const heard = (count: number): Promise<void> =>
    until('told', () => guest.received.length === count + 1)
  guest.say('a')
  await heard(1)
  for (const [i, spoil] of (['answers', 'everything'] as const).entries()) {
    host.spoil = spoil
    guest.say(`b${i}`)
    guest.say(`c${i}`)
    await untilInDoubt(host)
    host.spoil = 'nothing'
    // While the store is not known to be back, messages wait in the host.
    guest.say(`d${i}`)
    await heard(4 + 3 * i)
  }
  const told = ['1:a', '2:b0', '3:c0', '4:d0', '5:b1', '6:c1', '7:d1']
  t.same(guest.received, ['welcome', ...told])
  t.same(guest.faults, [])
})

t.test('messages that wait for the store run in order', async (t) => {
  const { host, guest } = await open(t, 'lounge')
  host.spoil = 'everything'
  guest.say('a')
  await untilInDoubt(host)
  await host.ipc.call('forget', { id: { class: 'lounge', key: 'k' }, epoch: 2 })
  await until('its front has to find the owner', () => guest.faults.length === 1)
  await host.open({ class: 'lounge', key: 'k' }, 1)
  guest.attach()
  for (const text of ['b', 'c']) guest.say(text)
  await untilWaiting(host, 3)
  host.spoil = 'nothing'
  host.ring(250)
  await until('told', () => host.ring(1_000) === 0 && guest.received.length > 3)
  guest.say('d')
  await until('told', () => guest.received.at(-1)!.endsWith('d'))
  t.same(guest.received, ['welcome', '1:a', '2:b', '3:c', '4:d'])
})

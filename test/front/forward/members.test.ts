/** Attempts at the processes of nodes, which say more than upstreams can, and which gossip may find dead. */

import { connect, type Socket } from 'node:net'
import t, { type Test } from 'tap'
import { AriesError } from '../../../src/base/errors.ts'
import { dial, OK, rawOrigin } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'
import { connectionsTo, type Front, ListPicker, startFront, targetAt } from './harness.ts'

/** A front whose first target takes requests and says nothing, and whose second answers. */
async function frontBefore(t: Test, repeatable = false) {
  const silent = await rawOrigin(t)
  const second = await rawOrigin(t, OK)
  const picker = new ListPicker(
    [targetAt(silent.port, 'n1'), targetAt(second.port, 'n2')],
    repeatable,
  )
  const front = await startFront(t, () => ({ kind: 'forward', picker }))
  return { front, silent, second }
}

async function send(t: Test, front: Front, request: string) {
  const client = await dial(t, front.port)
  client.write(request)
  return client
}

t.test('repeatable requests leave a dead target at once', async (t) => {
  for (const method of ['GET', 'PUT', 'POST']) {
    const { front, silent, second } = await frontBefore(t, method === 'POST')
    await send(t, front, `${method} / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n`)
    await until('the first target has it', () => silent.requests() === 1)
    front.engine.targetDown('n3')
    t.equal(second.requests(), 0, `${method}: another target's death is no matter`)
    front.engine.targetDown('n1')
    await until(`${method} is answered`, () => front.records.length === 1)
    t.match(front.records[0], { status: 200, attempts: 2, targetId: 'n2' }, method)
  }
})

t.test('leaves any number of targets that gossip finds dead', async (t) => {
  const [silent, last] = [await rawOrigin(t), await rawOrigin(t, OK)]
  const targets = [1, 2, 3, 4, 5].map((n) => targetAt((n < 5 ? silent : last).port, `n${n}`))
  const front = await startFront(t, () => ({ kind: 'forward', picker: new ListPicker(targets) }))
  const answer = (await dial(t, front.port)).get('/')
  for (const n of [1, 2, 3, 4]) {
    await until('the target has it', () => silent.requests() === n)
    front.engine.targetDown(`n${n}`)
  }
  t.match(await answer, { status: 200 })
})

t.test('other requests wait a while for the response of a dead target', async (t) => {
  const { front, silent, second } = await frontBefore(t)
  const client = await send(t, front, 'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n')
  await until('the first target has it', () => silent.requests() === 1)
  front.engine.targetDown('n1')
  t.match(await client.answer(), { status: 502, body: /ARIES_E_OUTCOME_UNKNOWN/ })
  t.equal(second.requests(), 0, 'it was not sent twice')
})

t.test('passes on a late response of a target that was thought dead', async (t) => {
  const { front, silent } = await frontBefore(t)
  const client = await send(t, front, 'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n')
  await until('the target has it', () => silent.requests() === 1)
  front.engine.targetDown('n1')
  silent.connections[0]!.write(OK)
  await until('it is answered', () => client.text.endsWith('ok'))
  t.match(front.records[0], { status: 200, attempts: 1 })
})

t.test('requests that still wait for a connection leave a dead target', async (t) => {
  const second = await rawOrigin(t, OK)
  // A name that is never looked up: as with a machine that is cut off, connecting does not end.
  const hangs = (): Socket => connect({ host: 'nowhere.invalid', port: 1, lookup: () => {} })
  const hanging = { ...targetAt(1, 'n1'), connect: hangs }
  const front = await startFront(
    t,
    () => {
      const targets = [hanging, targetAt(second.port, 'n2')]
      return { kind: 'forward', picker: new ListPicker(targets) }
    },
    { connectTimeoutMs: 600_000 },
  )
  await send(t, front, 'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n')
  await until('it is being tried', () => connectionsTo(hanging) === 1)
  front.engine.targetDown('n1')
  await until('it is answered', () => front.records.length === 1)
  t.match(front.records[0], { status: 200, attempts: 2, targetId: 'n2' })
})

const UNKNOWN = faulty('502 Bad Gateway', 'ARIES_E_OUTCOME_UNKNOWN')
const NO_STORE = faulty('503 Service Unavailable', 'ARIES_E_STORE')

function faulty(status: string, code: string): string {
  const body = JSON.stringify({ error: { code, message: 'm', todo: 't' } })
  return `HTTP/1.1 ${status}\r\naries-fault: ${code}\r\nContent-Length: ${body.length}\r\n\r\n${body}`
}

/** What a client hears whose request meets `answers`, one target each. */
async function ask(
  t: Test,
  method: string,
  answers: readonly string[],
  keyed = false,
  /** What the picker says when there is no other target. */
  none?: AriesError,
) {
  const origins = await Promise.all(answers.map((answer) => rawOrigin(t, answer)))
  const targets = origins.map(({ port }) => targetAt(port))
  const picker = new ListPicker(targets, keyed, none)
  const front = await startFront(t, () => ({ kind: 'forward', picker }))
  const client = await dial(t, front.port)
  client.write(`${method} / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nbody`)
  await until('an answer', () => front.records.length === 1)
  const bodies = origins.map(({ connections }) => connections[0]?.text.endsWith('body') ?? false)
  return { ...front.records[0]!, bodies }
}

t.test('repeats a safe request when a host has lost the answer of its store', async (t) => {
  for (const [method, keyed] of [
    ['GET', false],
    ['PUT', false],
    ['POST', true],
  ] as const) {
    const record = await ask(t, method, [UNKNOWN, OK], keyed)
    t.match(record, { status: 200, attempts: 2, bodies: [true, true] }, method)
  }
})

t.test('repeats once, and only safe requests', async (t) => {
  t.match(await ask(t, 'GET', [UNKNOWN, UNKNOWN, OK]), {
    status: 502,
    attempts: 2,
    error: 'ARIES_E_OUTCOME_UNKNOWN',
  })
  t.match(await ask(t, 'POST', [UNKNOWN, OK]), { status: 502, attempts: 1, bodies: [true, false] })
})

t.test('a second attempt that did not begin leaves the outcome unknown', async (t) => {
  const unknown = { status: 502, attempts: 2, error: 'ARIES_E_OUTCOME_UNKNOWN' }
  t.match(await ask(t, 'PUT', [UNKNOWN, NO_STORE]), unknown)
  t.match(await ask(t, 'POST', [UNKNOWN, NO_STORE], true), unknown)
  const storeGone = new AriesError('ARIES_E_STORE', 'the store is away')
  t.match(await ask(t, 'POST', [UNKNOWN], true, storeGone), {
    ...unknown,
    attempts: 1,
    why: /may have been applied, .* the store is away$/,
  })
  t.match(await ask(t, 'GET', [UNKNOWN, NO_STORE]), { status: 503, attempts: 2 }, 'nor need it')
  t.match(await ask(t, 'POST', [NO_STORE, OK], true), { status: 503, attempts: 1 }, 'the only one')
})

t.test(
  'a host that is not the owner keeps its connection, and any request goes on that is still kept',
  async (t) => {
    const moved = await rawOrigin(
      t,
      ({ text, socket }) =>
        text.endsWith('.') && socket.write(faulty('421 M', 'ARIES_E_NOT_OWNER')),
    )
    const owner = await rawOrigin(t, ({ text, socket }) => text.endsWith('.') && socket.write(OK))
    const targets = [moved, owner].map(({ port }) => targetAt(port))
    const front = await startFront(t, () => ({ kind: 'forward', picker: new ListPicker(targets) }))
    for (const [bytes, status] of [
      [100, 200],
      [100, 200],
      [200_000, 503],
    ] as const) {
      const head = `POST / HTTP/1.1\r\nHost: a\r\nContent-Length: ${bytes}\r\n\r\n`
      t.match(await (await send(t, front, head + '.'.padStart(bytes))).answer(), { status })
    }
    t.same([moved.connections.length, owner.requests()], [1, 2])
  },
)

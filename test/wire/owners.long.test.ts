import t from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import type { WorkerId } from '../../src/base/identity.ts'
import { realWorld } from '../../src/base/world.ts'
import type { OwnerAddress } from '../../src/wire/headers.ts'
import { Owners, type OwnersInit } from '../../src/wire/owners.ts'
import { until } from '../helpers/until.ts'

const ID: WorkerId = { class: 'counter', key: 'a' }
const NAME = 'counter/a'
const owner = (node: string, epoch: number, port = 1): OwnerAddress => ({
  node,
  host: '127.0.0.1',
  port,
  epoch,
})

/** Resolves that the test answers by hand, in order. */
class Desk {
  readonly asked: { suspect: OwnerAddress | undefined }[] = []
  readonly #answers: PromiseWithResolvers<OwnerAddress>[] = []

  readonly resolve = (_id: WorkerId, suspect: OwnerAddress | undefined): Promise<OwnerAddress> => {
    const answer = Promise.withResolvers<OwnerAddress>()
    this.asked.push({ suspect })
    this.#answers.push(answer)
    return answer.promise
  }

  get isAsked(): boolean {
    return this.#answers.length > 0
  }

  answer(result: OwnerAddress | AriesError): void {
    const answer = this.#answers.shift()!
    if (result instanceof AriesError) answer.reject(result)
    else answer.resolve(result)
  }
}

// The timers of the world keep no process alive; a test waits for some of them alone.
const alive = setInterval(() => {}, 1_000)
t.teardown(() => clearInterval(alive))

function make(limits: Partial<OwnersInit> = {}) {
  const desk = new Desk()
  const owners = new Owners(
    { world: realWorld, resolve: desk.resolve },
    { waitingMax: 100, timeoutMs: 5_000, settings: { waitingMax: 'w', timeoutMs: 't' }, ...limits },
  )
  return { desk, owners }
}

t.test('suspects an owner whose node is dead, also if a host names it', async (t) => {
  const { desk, owners } = make()
  owners.learn(NAME, owner('n1', 1))
  t.ok(owners.isUnknown('counter/another'))
  owners.setDeadHosts('n1', 'all')
  owners.setDeadHosts('n2', 'all')
  t.notOk(owners.get(NAME))
  t.notOk(owners.isUnknown(NAME), 'it is not new')
  const first = owners.resolve(ID)
  t.notOk(owners.isUnknown(NAME), 'it is being looked for')
  owners.learn(NAME, owner('n2', 2))
  const second = owners.resolve(ID)
  t.equal(owners.stats().waiting, 2, 'nobody is sent to n2')
  t.same(desk.asked, [{ suspect: owner('n1', 1) }])
  desk.answer(new AriesError('ARIES_E_NODE_UNREACHABLE', 'n1 is dead'))
  await until('it asks again', () => desk.asked.length === 2)
  t.same(desk.asked[1], { suspect: owner('n2', 2) })
  desk.answer(owner('n3', 3))
  t.same(await Promise.all([first, second]), [owner('n3', 3), owner('n3', 3)])
})

t.test('forgets an owner with its host process until the port is back', (t) => {
  const { owners } = make()
  owners.learn(NAME, owner('n1', 1))
  const { port } = owner('n1', 1)
  owners.setDeadHosts('n1', [port + 1])
  t.ok(owners.get(NAME))
  owners.setDeadHosts('n1', [port + 1, port])
  t.notOk(owners.get(NAME))
  owners.setDeadHosts('n1', [])
  t.ok(owners.get(NAME))
  t.end()
})

t.test(
  'a class that the configuration here has is unknown to nodes for a moment only',
  async (t) => {
    const { desk, owners } = make({ areDeclared: true, timeoutMs: 60_000 })
    const unknown = new AriesError('ARIES_E_CLASS_UNKNOWN', 'no such class')
    const waiting = owners.resolve(ID)
    desk.answer(unknown)
    await until('it asks again', () => desk.asked.length === 2)
    desk.answer(owner('n1', 1))
    t.same(await waiting, owner('n1', 1))

    const inVain = owners.resolve({ class: 'counter', key: 'b' })
    const answering = setInterval(() => {
      if (desk.isAsked) desk.answer(unknown)
    }, 5)
    t.teardown(() => clearInterval(answering))
    await t.rejects(inVain, { code: 'ARIES_E_CLASS_UNKNOWN' }, 'long before its time is up')
  },
)

t.test('each request has its own time limit, and an error with the reason', async (t) => {
  const { desk, owners } = make({ timeoutMs: 500 })
  const first = owners.resolve(ID)
  desk.answer(new AriesError('ARIES_E_NODE_UNREACHABLE', 'n1 is dead'))
  await t.rejects(first, { code: 'ARIES_E_TIMEOUT', message: /500 ms.*n1 is dead/ })
  t.equal(owners.stats().waiting, 0)
  const second = owners.resolve(ID)
  await until('it asks again', () => desk.asked.length === 2)
  desk.answer(owner('n2', 2))
  t.same(await second, owner('n2', 2), 'who came later has time left')
})

t.test('ignores owners of older epochs; newer ones answer waiting requests', async (t) => {
  const { desk, owners } = make()
  owners.learn(NAME, owner('n2', 5))
  owners.learn(NAME, owner('n1', 4))
  t.same(owners.get(NAME), owner('n2', 5))
  const waiting = owners.resolve(ID, owner('n2', 5))
  owners.learn(NAME, owner('n2', 5))
  t.equal(owners.stats().waiting, 1, 'the suspect itself is no news')
  owners.learn(NAME, owner('n3', 6))
  t.same(await waiting, owner('n3', 6))
  desk.answer(owner('n3', 6))
})

t.test('the cache is limited, and keeps entries in use', async (t) => {
  const { owners } = make()
  for (let i = 0; i < 200_000; i++) {
    owners.learn(`counter/${i}`, owner('n1', 1))
    if (i % 1_000 === 0) owners.get('counter/0')
  }
  t.ok(owners.stats().owners <= 100_000)
  t.ok(owners.get('counter/0'))
  t.ok(owners.get('counter/199999'))
  t.notOk(owners.get('counter/1'))
})

t.test('close rejects all waiting requests', async (t) => {
  const { desk, owners } = make()
  const waiting = owners.resolve(ID)
  owners.close()
  await t.rejects(waiting, { code: 'ARIES_E_NO_TARGET' })
  await t.rejects(owners.resolve(ID), { code: 'ARIES_E_NO_TARGET' })
  t.equal(desk.asked.length, 1)
})

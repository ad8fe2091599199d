import type { RequestListener } from 'node:http'
import t, { type Test } from 'tap'
import { Tokens } from '../../src/base/keys.ts'
import { realWorld } from '../../src/base/world.ts'
import { isAlone } from '../../src/gossip/quorum.ts'
import type { KnownMember, MemberState, Membership } from '../../src/gossip/types.ts'
import { EvictionPing } from '../../src/node/ownership/eviction-ping.ts'
import { Peers } from '../../src/wire/peers.ts'
import { serve } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

type Seen = Pick<Membership, 'member' | 'members' | 'selfId' | 'onChange' | 'reportRefused'>

/** What n1 has heard: n2 with its data port, and others. */
function membersOf(dataPort: number, others: readonly Partial<KnownMember>[]): Seen {
  const place = { host: '127.0.0.1', role: 'node', state: 'suspect' }
  const members = [
    { ...place, id: 'n1', state: 'alive' },
    { ...place, id: 'n2', dataPort },
    ...others.map((other) => ({ ...place, ...other })),
  ] as KnownMember[]
  return {
    selfId: 'n1',
    members: () => members,
    member: (id) => members.find((member) => member.id === id),
    onChange: () => () => {},
    reportRefused: () => {},
  }
}

const FRONT = { id: 'f1', role: 'front', state: 'alive' } as const

async function dataPort(t: Test, answer: RequestListener): Promise<number> {
  return (await serve(t, answer)).port
}

/** Patient: a machine that runs other tests answers late. `waitMs`: for who never will. */
function pingOf(t: Test, membership: Seen, waitMs = 20_000): EvictionPing {
  const peers = new Peers({ membership }, { tokens: new Tokens() })
  t.teardown(() => peers.close())
  return new EvictionPing({ membership, peers, world: realWorld }, { waitMs, usableMs: 5_000 })
}

t.test('a node that is silent or refuses connections is dead', async (t) => {
  t.equal(await pingOf(t, membersOf(1, [FRONT])).hasAnswered('n2'), false, 'refused')
  let asked = 0
  const port = await dataPort(t, () => asked++)
  const word = pingOf(t, membersOf(port, [FRONT]), 500)
  const both = await Promise.all([word.hasAnswered('n2'), word.hasAnswered('n2')])
  t.strictSame(both, [false, false], 'silent')
  t.equal(await word.hasAnswered('n2'), false, 'what is known need not be awaited again')
  t.equal(asked, 1, 'asked once')
  word.forget('n2')
  await word.hasAnswered('n2')
  t.equal(asked, 2, 'and again if it has been heard meanwhile')
})

t.test('a ping does not wait for a lost one', async (t) => {
  let asked = 0
  const port = await dataPort(t, (_req, res) => {
    if (asked++ > 0) res.end('{"incarnation":1}')
  })
  const peers = new Peers({ membership: membersOf(port, []) }, { tokens: new Tokens() })
  t.teardown(() => peers.close())
  const lost = peers.call('n2', 'ping', {}, { timeoutMs: 20_000 })
  lost.catch(() => undefined)
  await until('the first is under way', () => asked === 1)
  t.match(await peers.call('n2', 'ping', {}, { timeoutMs: 5_000 }), { incarnation: 1 })
})

t.test('a connection that breaks proves nothing: it is asked again', async (t) => {
  let asked = 0
  const port = await dataPort(t, (req, res) => {
    if (asked++ === 0) req.socket.destroy()
    else res.end('{"incarnation":1}')
  })
  t.equal(await pingOf(t, membersOf(port, [FRONT])).hasAnswered('n2'), true)
  t.equal(asked, 2)
})

t.test('a node that hears nobody trusts a refusal, not silence', async (t) => {
  const deaf = [{ id: 'n3' }, { id: 'f1', role: 'front' }] as const
  const port = await dataPort(t, () => {})
  t.equal(
    await pingOf(t, membersOf(port, deaf), 500).hasAnswered('n2'),
    true,
    'the silence may be its own',
  )
  t.equal(await pingOf(t, membersOf(1, deaf)).hasAnswered('n2'), false)
})

t.test('a node is alone if it hears no other node', async (t) => {
  const states = (...others: MemberState[]): Seen =>
    membersOf(
      1,
      others.map((state, i) => ({ id: `n${i + 3}`, state })),
    )
  t.equal(isAlone(states('alive'), 'node'), false)
  t.equal(isAlone(states('suspect', 'unreachable', 'left'), 'node'), true)
  t.equal(isAlone(membersOf(1, [FRONT]), 'node'), true, 'a front is no node')
  t.equal(isAlone(membersOf(1, [FRONT]), 'node', 'front'), false)
  t.equal(isAlone(membersOf(1, [FRONT]), 'front'), false)
  t.equal(isAlone({ ...membersOf(1, []), selfId: 'n2' }, 'front'), false, 'there is no other')
})

t.test('a node in a minority trusts a refusal, not silence', async (t) => {
  const gone = ['n3', 'n4', 'n5'].map((id) => ({ id, state: 'unreachable' }) as const)
  const silent = await dataPort(t, () => undefined)
  t.equal(await pingOf(t, membersOf(silent, [FRONT, ...gone]), 500).hasAnswered('n2'), true)
  t.equal(await pingOf(t, membersOf(1, [FRONT, ...gone])).hasAnswered('n2'), false)
  const proved = gone.map((member) => ({ ...member, refused: true }))
  t.equal(await pingOf(t, membersOf(silent, [FRONT, ...proved]), 500).hasAnswered('n2'), false)
})

t.test('a node that was just cut off does not trust silence', async (t) => {
  const silent = await dataPort(t, () => undefined)
  const unnoticed = { id: 'n3', state: 'alive', dataPort: silent } as const
  t.equal(await pingOf(t, membersOf(silent, [FRONT, unnoticed]), 500).hasAnswered('n2'), true)
  t.equal(await pingOf(t, membersOf(1, [FRONT, unnoticed])).hasAnswered('n2'), false, 'refused')
  const dataPortOfWitness = await dataPort(t, (_req, res) => res.end('{"incarnation":1}'))
  const witness = { ...unnoticed, dataPort: dataPortOfWitness }
  t.equal(await pingOf(t, membersOf(silent, [FRONT, witness]), 2_000).hasAnswered('n2'), false)
})

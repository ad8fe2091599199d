import { pino } from 'pino'
import t, { type Test } from 'tap'
import type { Address } from '../../src/base/address.ts'
import { AriesError } from '../../src/base/errors.ts'
import { realWorld } from '../../src/base/world.ts'
import { mapSchema } from '../../src/config/schema/map.ts'
import { NO_META } from '../../src/gossip/member-table.ts'
import type { GossipDriver, JoinedNode, KnownMember } from '../../src/gossip/types.ts'
import { Joiner } from '../../src/member/joiner.ts'
import type { Peers } from '../../src/wire/peers.ts'

// The timers of the world keep no process alive; in a node its sockets do.
const alive = setInterval(() => undefined, 1_000)
t.teardown(() => clearInterval(alive))

const ENTRY = { id: 'x1', host: '10.0.0.9', gossip: 1, data: 2, admin: 3 }

function member(id: string, change: Partial<KnownMember> = {}): KnownMember {
  const ports = { gossipPort: 1, dataPort: 2, adminPort: 3 }
  const about = { role: 'node', host: '10.0.0.1', state: 'unreachable', boot: 0 } as const
  const rest = { version: 0, meta: NO_META, load: undefined, loadAgeMs: 0 }
  return { id, ...ports, ...about, ...rest, ...change }
}

const unreachable = (): never => {
  throw new AriesError('ARIES_E_NODE_UNREACHABLE', 'silent')
}

/** `answer`: what a seed does when it is asked for the `n`th time of all. */
function joiner(
  t: Test,
  answer: (seed: string | Address, n: number) => unknown,
  seeds: readonly string[] = [],
) {
  const asked: { readonly seed: string | Address; readonly boot: number }[] = []
  const announced: JoinedNode[] = []
  const members = [
    member('n1'),
    member('n2'),
    member('f1', { role: 'front' }),
    member('x2', { joined: true }),
    member('x1', { joined: true, boot: 77, state: 'alive' }),
  ]
  const gossip = {
    selfId: 'x1',
    members: () => members,
    member: (id: string) => members.find((one) => one.id === id),
    join: (node: JoinedNode) => announced.push(node),
  } as unknown as GossipDriver
  const peers = {
    call: async (seed: string | Address, _name: string, { boot }: { boot: number }) => {
      asked.push({ seed, boot })
      return answer(seed, asked.length)
    },
  } as unknown as Peers
  const log = pino({ level: 'silent' })
  const nodes = [{ ...ENTRY, id: 'n1' }]
  const map = mapSchema.parse({ cluster: 'test', epoch: 1, nodes, join: { seeds } })
  const made = new Joiner({ peers, gossip, log, world: realWorld }, { map, entry: ENTRY })
  t.teardown(() => made.stop())
  return { made, asked, announced }
}

t.test('asks all addresses of a seed, and learns of earlier members', async (t) => {
  const x2 = { ...ENTRY, id: 'x2', host: '10.0.0.8', boot: 5 }
  const answer = (seed: string | Address) =>
    typeof seed === 'string' ? unreachable() : { joined: [x2] }
  const { made, asked, announced } = joiner(t, answer, ['127.0.0.1:7200', 'missing.invalid:7200'])
  await made.start()
  t.strictSame(asked.at(-1)?.seed, { host: '127.0.0.1', port: 7200 })
  const before = asked.slice(0, -1).map(({ seed }) => seed)
  t.strictSame(new Set(before), new Set(['n1', 'n2']))
  t.strictSame(announced, [x2])
})

t.test('does not ask itself', async (t) => {
  const { made, asked } = joiner(t, (_, n) => (n > 2 ? {} : unreachable()), ['10.0.0.9:2'])
  await made.start()
  t.ok(asked.every(({ seed }) => typeof seed === 'string'))
})

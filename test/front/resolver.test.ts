import { setTimeout } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { Tokens } from '../../src/base/keys.ts'
import type { NodeView } from '../../src/front/balance/board.ts'
import type { Nodes } from '../../src/front/balance/nodes.ts'
import { Resolver } from '../../src/front/shards/resolver.ts'
import type { OwnerAddress } from '../../src/wire/headers.ts'
import { Links } from '../../src/wire/links.ts'
import {
  answerLine,
  type OwnerQuestion,
  questionsIn,
  SILENCE_MAX_MS,
} from '../../src/wire/owner-questions.ts'
import { serveRpc } from '../helpers/member-ports.ts'
import { transport } from '../helpers/transport.ts'
import { serveMember } from './stubs.ts'

const owner = (epoch: number): OwnerAddress => ({ node: 'n1', host: '127.0.0.1', port: 1, epoch })
const id = (key: string) => ({ class: 'counter', key })

type Say = (n: number, answer: OwnerAddress) => void

/** A node that answers each request as `react` does; `end` ends the answer. */
async function node(
  t: Test,
  react: (questions: readonly OwnerQuestion[], say: Say, end: () => void) => void,
): Promise<NodeView> {
  const { port } = await serveMember(t, async (request, response) => {
    let text = ''
    for await (const chunk of request) text += String(chunk)
    response.writeHead(200)
    response.flushHeaders()
    react(
      questionsIn(JSON.parse(text) as object),
      (n, answer) => response.write(answerLine(n, answer)),
      () => response.end(),
    )
  })
  return viewOf(port)
}

function viewOf(port: number): NodeView {
  return { id: `n${port}`, slot: 0, host: '127.0.0.1', dataPort: port, poolPort: 0, hostPorts: [] }
}

function resolver(t: Test, toAsk: readonly NodeView[]): { resolver: Resolver; refused: string[] } {
  const refused: string[] = []
  const resolver = new Resolver(
    { nodes: { toAsk: () => toAsk } as unknown as Nodes, onRefused: (node) => refused.push(node) },
    { links: new Links(transport, new Tokens()), connectTimeoutMs: 1_000 },
  )
  t.teardown(() => resolver.close())
  return { resolver, refused }
}

t.test('asks for many owners in one request, and uses each answer at once', async (t) => {
  const onMessage: (readonly OwnerQuestion[])[] = []
  const late = Promise.withResolvers<void>()
  const n1 = await node(t, (questions, say, end) => {
    onMessage.push(questions)
    say(1, owner(2))
    void late.promise.then(() => {
      say(0, owner(1))
      end()
    })
  })
  const { resolver: front } = resolver(t, [n1])
  const slow = front.resolve(id('slow'), owner(7))
  const quick = front.resolve(id('quick'), undefined)
  t.same(await quick, owner(2), 'it does not wait for the other')
  late.resolve()
  t.same(await slow, owner(1))
  t.same(onMessage, [[{ ...id('slow'), suspect: { node: 'n1', epoch: 7 } }, id('quick')]])
})

t.test('waits for a busy node, not for a silent one', async (t) => {
  const answered = async (_question: OwnerQuestion): Promise<OwnerAddress> => {
    await setTimeout(SILENCE_MAX_MS * 1.25)
    return owner(1)
  }
  const slow = viewOf((await serveRpc(t, { owners: answered })).port)
  const silent = await node(t, () => undefined)
  const other = await node(t, (_questions, say, end) => {
    say(0, owner(2))
    end()
  })
  const atSlow = resolver(t, [slow, other]).resolver.resolve(id('a'), undefined)
  const atSilent = resolver(t, [silent, other]).resolver.resolve(id('a'), undefined)
  t.same(await Promise.all([atSlow, atSilent]), [owner(1), owner(2)])
})

t.test('does not take its own pause for the silence of a node', async (t) => {
  const n1 = await node(t, (_questions, say, end) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SILENCE_MAX_MS)
    void setTimeout(1).then(() => {
      say(0, owner(1))
      end()
    })
  })
  t.same(await resolver(t, [n1]).resolver.resolve(id('a'), undefined), owner(1))
})

t.test('splits many questions into several requests', async (t) => {
  let requests = 0
  const n1 = await node(t, (questions, say, end) => {
    requests++
    for (const n of questions.keys()) say(n, owner(n))
    end()
  })
  const { resolver: front } = resolver(t, [n1])
  const asked = Array.from({ length: 600 }, (_, i) => front.resolve(id(`k${i}`), undefined))
  t.equal((await Promise.all(asked)).length, 600)
  t.equal(requests, 3)
})

t.test('asks another node about workers that the first left out', async (t) => {
  const n1 = await node(t, (_questions, say, end) => {
    say(0, owner(1))
    end()
  })
  const n2 = await node(t, (_questions, say, end) => {
    say(0, owner(2))
    end()
  })
  const { resolver: front } = resolver(t, [n1, n2])
  const both = [front.resolve(id('a'), undefined), front.resolve(id('b'), undefined)]
  t.same(await Promise.all(both), [owner(1), owner(2)])
})

t.test('asks another node if one is dead, missing or sends nonsense', async (t) => {
  const silent = await node(t, () => void setTimeout(50).then(() => front.nodeDown(silent.id)))
  const gone: NodeView = { ...silent, id: 'gone', dataPort: 1 }
  const n3 = await node(t, (_questions, say, end) => {
    say(0, owner(3))
    end()
  })
  const { resolver: front, refused } = resolver(t, [silent, gone, n3])
  t.same(await front.resolve(id('a'), undefined), owner(3))
  t.same(refused, ['gone'])
  const nonsense = await node(t, (_questions, say) => say(5, owner(1)))
  const { resolver: other } = resolver(t, [nonsense])
  await t.rejects(other.resolve(id('a'), undefined), { code: 'ARIES_E_BAD_GATEWAY' })
  const { resolver: alone } = resolver(t, [gone])
  const message = 'node gone cannot be reached: ECONNREFUSED'
  await t.rejects(alone.resolve(id('a'), undefined), { message }, 'clients hear no address')
  const { resolver: none } = resolver(t, [])
  const error = await none.resolve(id('a'), undefined).catch((thrown: unknown) => thrown)
  t.ok(error instanceof AriesError && error.code === 'ARIES_E_NODE_UNREACHABLE')
})

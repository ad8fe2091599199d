/** Calls of a project between the processes and nodes of a cluster, also when one of them dies. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { PATIENT } from '../../helpers/cluster.ts'
import { objects, startProject } from '../../helpers/project-cluster.ts'
import { until } from '../../helpers/until.ts'

const INDEX = `import { DurableObject, RpcTarget } from 'cloudflare:workers'

class Counter extends RpcTarget {
  count = 0
  add() { return ++this.count }
}

const never = new Promise(() => undefined)

export class Room extends DurableObject {
  notes = []
  note(i) { this.notes.push(i) }
  takeNotes() { return this.notes.splice(0) }
  counter() { return new Counter() }
  async ask(question, times) {
    const answers = []
    for (let i = 0; i < times; i++) answers.push(await question(i))
    return answers
  }
  askThrough(name, question) { return this.env.ROOM.getByName(name).ask(question, 2) }
  hold() { return new Promise((resolve) => { this.letGo = resolve }) }
  goOn() { this.letGo() }
  pieces(count, ends) {
    return new ReadableStream({
      pull(stream) {
        if (count-- > 0) stream.enqueue(new Uint8Array(100_000))
        else if (ends) stream.close()
        else return never
      },
    })
  }
  async fetch(request) { return Response.json(await request.text()) }
  fail() { throw new Error('on purpose') }
  lose(name) {
    const log = this.env.ROOM.getByName('log')
    this.ctx.waitUntil(this.waitFor(this.env.ROOM.getByName(name), log).then((lost) => log.note(lost)))
  }
  // Each part waits for something of the other object that never comes.
  async waitFor(room, log) {
    const counter = await room.counter()
    const pieces = (await room.pieces(1, false)).getReader()
    await pieces.read()
    const waiting = Promise.all([
      new Promise((resolve) => counter.onRpcBroken((error) => resolve(error.message))),
      tried(() => pieces.read()),
      tried(() => room.ask(() => never, 1)),
    ])
    await log.note('waits')
    return [...(await waiting), await tried(() => counter.add()), await room.takeNotes()]
  }
}

const tried = async (call) => {
  try {
    return await call()
  } catch ({ message, retryable, remote }) {
    return { message, retryable, remote }
  }
}

const jobs = {
  async order(room) {
    for (let i = 0; i < 50; i++) room.note(i)
    return room.takeNotes()
  },
  async counter(room) {
    const counter = await room.counter()
    return Promise.all(Array.from({ length: 50 }, () => counter.add()))
  },
  callback: (room) => room.askThrough('b', (i) => i * 2),
  async unheard(room) {
    room.fail()
    await room.takeNotes()
    await new Promise((resolve) => setTimeout(resolve))
    return 'went on'
  },
  lose: (room) => room.lose('b'),
  async reading(room, log) {
    let bytes = 0
    for await (const piece of await room.pieces(100, true)) {
      if (bytes === 0) await Promise.all([log.note('reads'), log.hold()])
      bytes += piece.length
    }
    return bytes
  },
  async moving(room, log) {
    return room.ask(async (i) => {
      if (i === 0) await log.note('asked')
      return i
    }, 2)
  },
}

export default {
  async fetch(request, env) {
    const [, , job, name] = new URL(request.url).pathname.split('/')
    const log = env.ROOM.getByName('log')
    if (job === 'log') return Response.json(await log.takeNotes())
    if (job === 'upload') {
      const body = request.body.pipeThrough(new TransformStream())
      return env.ROOM.getByName(name).fetch('http://room/', { method: 'POST', body })
    }
    if (job === 'goOn') return Response.json((await log.goOn()) ?? null)
    return Response.json((await jobs[job](env.ROOM.getByName(name), log)) ?? null)
  },
}
`

t.test('calls of a project', async (t) => {
  const project = { wrangler: objects('Room'), files: { 'index.ts': INDEX } }
  // Nothing else moves the objects.
  const config = { ...PATIENT, classes: { Room: { stay: true } }, pool: { taskTimeoutMs: 60_000 } }
  const cluster = await startProject(t, project, { config })
  const ask = async (path: string, headers = {}): Promise<unknown> => {
    const response = await fetch(`${cluster.url}/run/${path}`, { headers })
    if (response.ok) return response.json()
    throw new Error(`${path}: ${response.status} ${await response.text()}`)
  }
  const told = async (what: string): Promise<void> => {
    await until(what, async () => ((await ask('log')) as string[]).includes(what))
  }
  const admin = ['--admin', cluster.adminAddress]
  const place = async (name: string, node: string): Promise<void> => {
    const { code, stderr } = await aries(['move', `Room/${name}`, node, ...admin])
    if (code !== 0) throw new Error(stderr)
  }

  await t.test('calls begin in order', async (t) => {
    const numbers = Array.from({ length: 50 }, (_, i) => i)
    for (const name of 'abcdefghijklmnop') {
      t.same(await ask(`order/${name}`), numbers)
      t.same(
        await ask(`counter/${name}`),
        numbers.map((i) => i + 1),
      )
    }
  })

  await t.test('functions pass from node to node', async (t) => {
    await place('a', 'n1')
    await place('b', 'n2')
    t.same(await ask('callback/a'), [0, 2])
  })

  await t.test('passes a stream to an object, whose response reaches the client', async (t) => {
    for (let i = 0; i < 5; i++) {
      const response = await fetch(`${cluster.url}/run/upload/a`, { method: 'POST', body: 'hello' })
      t.equal(await response.text(), '"hello"')
    }
  })

  await t.test('a call that nobody awaits may fail', async (t) => {
    t.equal(await ask('unheard/a'), 'went on')
  })

  await t.test('an object gets answers while a move waits for it', async (t) => {
    const answers = ask('moving/a')
    await told('asked')
    await place('a', 'n2')
    t.same(await answers, [0, 1])
  })

  await t.test('a stream continues after a move of its object', async (t) => {
    // For any other client, the move would wait for the end of the stream.
    const bytes = ask('reading/a', { accept: 'text/event-stream' })
    await told('reads')
    await place('a', 'n1')
    await ask('goOn')
    t.equal(await bytes, 10_000_000)
  })

  await t.test('everything breaks when the node of the object dies', async (t) => {
    await place('log', 'n1')
    await place('a', 'n1')
    await place('b', 'n2')
    await ask('lose/a')
    await told('waits')
    await cluster.kill('n2')
    let lost: unknown[] = []
    await until('the end of the calls', async () => {
      lost = (await ask('log')) as unknown[]
      return lost.length > 0
    })
    const [broken, stream, call, stub, next] = lost[0] as unknown[]
    t.match(broken, /failed/)
    t.match(stream, { retryable: true })
    t.match(call, { retryable: true })
    t.match(stub, { retryable: true })
    t.same(next, [], 'the next call reaches the object elsewhere')
  })
})

import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { type Connection, connect } from 'aries/client'
import t from 'tap'
import { noBrowser, runInPage } from '../../helpers/browser.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import type Club from '../../host/fixtures/club.ts'
import type Lounge from '../../host/fixtures/lounge.ts'

const CLIENT = fileURLToPath(import.meta.resolve('aries/client'))
const fixture = (name: string): string =>
  fileURLToPath(new URL(`../../host/fixtures/${name}.ts`, import.meta.url))

t.test('a client of aries/client', async (t) => {
  const ann =
    '$scrypt$ln=4,r=1,p=1$uqqMGlJFR7qGRewgzD+wiA$eB9Q6wt1zHxvDjcvxRrsiWID7YNnR4vQODLItGSDHiE'
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 2,
    fronts: 2,
    spareHosts: true,
    routes: [
      { path: '/lounge/:key', worker: fixture('lounge') },
      { path: '/probe/:key', worker: fixture('probe') },
      { path: '/club/:key', worker: fixture('club') },
      { path: '/door/:key', worker: fixture('door') },
      { path: '/members/:key', worker: fixture('door'), auth: { basic: { users: { ann } } } },
      { path: '/nobody/:key', worker: fixture('door'), allow: ['10.0.0.1'] },
    ],
  })
  t.teardown(() => cluster.stop())
  /** Of the fronts in turn, as a load balancer would choose them. */
  let attempts = 0
  class Balanced extends WebSocket {
    constructor(path: string | URL, protocols?: string | string[]) {
      const { urls } = cluster
      super(`${urls[attempts++ % urls.length]!.replace('http', 'ws')}${path}`, protocols)
    }
  }
  const options = { WebSocket: Balanced }
  /** The list leaves out a node that is slow to answer. */
  const nodeOf = (name: string): Promise<string> =>
    eventually(`${name} is listed`, async () => {
      return (await cluster.get('/api/workers')).find((one) => one.class === name)?.node
    })

  t.test('goes on when its front and its node are killed', async (t) => {
    const heard: string[] = []
    const resets: unknown[] = []
    const client = connect<typeof Lounge>('/lounge/a', {
      ...options,
      onMessage: (message) => heard.push(message as string),
      onReset: (unclear) => resets.push(unclear),
    })
    t.teardown(() => client.close())
    let sent = 0
    const speak = setInterval(() => client.send(`${sent++}`), 5)
    t.teardown(() => clearInterval(speak))
    const goesOn = (): Promise<void> => {
      const { length } = heard
      return until('it goes on', () => heard.length > length + 100, 30_000)
    }
    await goesOn()
    const front = cluster.frontIds[(attempts - 1) % 2]!
    await cluster.kill(front)
    await goesOn()
    cluster.startFront(front)
    await cluster.readyFront(front)
    const node = await nodeOf('lounge')
    await cluster.kill(node)
    await goesOn()
    cluster.startNode(node)
    await cluster.readyNode(node)
    clearInterval(speak)
    await until('everything is handled', () => client.waiting === 0 && heard.length === sent + 1)
    t.same(
      heard,
      ['welcome', ...Array.from({ length: sent }, (_, i) => `${i + 1}:${i}`)],
      'nothing is lost, repeated or out of order',
    )
    t.same(resets, [])
    t.ok(attempts > 1)
  })

  t.test('calls the methods that the class opens to it, with their types', async (t) => {
    const heard: unknown[] = []
    const client = connect<typeof Lounge>('/lounge/b', {
      ...options,
      onMessage: (message) => heard.push(message),
    })
    t.teardown(() => client.close())
    const answers = [client.calls.add(1, 2), client.calls.add(3, 4)]
    t.same(await Promise.all(answers), [
      { sum: 3, tags: 1 },
      { sum: 7, tags: 1 },
    ])
    await t.rejects(client.calls.fail('NOT_TODAY'), { code: 'NOT_TODAY', message: 'NOT_TODAY' })
    await t.rejects(client.calls.fail(undefined), { code: 'ARIES_E_WORKER_FAILED' })
    const others = client.calls as unknown as { fetch: () => Promise<unknown> }
    await t.rejects(others.fetch(), { code: 'ARIES_E_BAD_REQUEST' })
    client.send('done')
    await until('the message', () => heard.length === 2)
    t.same(heard, ['welcome', '1:done'], 'a turn that threw changed nothing')
  })

  t.test('calls methods with values of all types, also of a class with nothing else', async (t) => {
    const client = connect<typeof Club>('/club/a', options)
    t.teardown(() => client.close())
    const { calls } = client
    t.same(await calls.opens(), new Date(0))
    t.same(
      await calls.prices(new Map([['milk', 2n ** 70n]])),
      new Map([
        ['tea', 3n],
        ['milk', 2n ** 70n],
      ]),
    )
    t.equal(await calls.size(new Uint8Array(100_000)), 100_000)
    await t.rejects(calls.fail(new Date(0)), { code: 'ARIES_E_BAD_REQUEST' })
    await t.rejects(calls.news(), { code: 'ARIES_E_WORKER_FAILED' }, 'a stream is no result')
  })

  t.test('learns why it was refused, and stops trying', async (t) => {
    const refused = async (path: string): Promise<unknown[]> => {
      const onlines: boolean[] = []
      const closed = await new Promise<unknown[]>((resolve) => {
        connect(path, {
          ...options,
          onOnline: (is) => onlines.push(is),
          onClose: (...why) => resolve(why),
        })
      })
      t.same(onlines, [false])
      return closed
    }
    t.same(await refused('/door/a?refuse=401'), [4401, '{"error":"sign in first"}'])
    t.equal(await (await fetch(`${cluster.url}/door/a`)).json(), 1)
    t.match(await refused('/members/a'), [4401, /./])
    t.match(await refused('/nobody/a'), [4403, /./])
  })

  t.test('tries again when the worker is busy', async (t) => {
    const client = connect('/door/b?refuse=503', options)
    t.teardown(() => client.close())
    await until('asked again', async () => {
      const asked = (await (await fetch(`${cluster.url}/door/b`)).json()) as number
      return asked > 2
    })
  })

  t.test('tells the worker the code of `close`, also while it was away', async () => {
    let wasOnline = false
    const client: Connection<typeof Lounge> = connect<typeof Lounge>('/lounge/c', {
      ...options,
      // It is away for a moment only, because the other front takes it.
      onOnline: (is) => {
        if (is) wasOnline = true
        else if (wasOnline) client.close(4001, 'bye')
      },
    })
    await until('online', () => wasOnline)
    const front = cluster.frontIds[(attempts - 1) % 2]!
    await cluster.kill(front)
    cluster.startFront(front)
    await cluster.readyFront(front)
    await until('told', async () => {
      const [, size, code] = (await (await fetch(`${cluster.url}/lounge/c`)).json()) as unknown[]
      return size === 0 && code === 4001
    })
  })

  t.test('is told when its session is lost or closed', async (t) => {
    const resets: (readonly unknown[])[] = []
    const heard: unknown[] = []
    const closes: number[] = []
    const client = connect('/probe/a', {
      ...options,
      onMessage: (message) => heard.push(message),
      onReset: (unclear) => resets.push(unclear),
      onClose: (code) => closes.push(code),
    })
    client.send('a')
    await until('the answer', () => heard.length === 1)
    const node = await nodeOf('probe')
    await cluster.kill(node)
    await until('the sessions of this class are not durable', () => resets.length === 1)
    t.same(resets, [[]])
    client.send('b')
    await until('the new session', () => heard.length === 2)
    client.send('close')
    await until('closed', () => closes.length === 1)
    t.same(closes, [4000])
    t.throws(() => client.send('c'), { message: 'the connection is closed' })
    cluster.startNode(node)
    await cluster.readyNode(node)
  })

  t.test('tells once that a path does not exist', async (t) => {
    const onlines: boolean[] = []
    const client = connect('/none', { ...options, onOnline: (isOnline) => onlines.push(isOnline) })
    const { length } = onlines
    const before = attempts
    await until('it has tried again', () => attempts > before + 2)
    client.close()
    t.same([length, onlines], [0, [false]])
  })

  t.test('runs in browsers and is small', { skip: noBrowser }, async (t) => {
    const code = readFileSync(CLIENT)
    t.ok(gzipSync(code).length < 4_096, `${gzipSync(code).length} bytes compressed`)
    const { port } = await serve(t, (_, response) => {
      response.setHeader('Content-Type', 'text/javascript')
      response.setHeader('Access-Control-Allow-Origin', '*')
      response.end(code)
    })
    const url = `${cluster.url.replace('http', 'ws')}/lounge/browser`
    const text = await runInPage(
      t,
      `const { connect } = await import('http://127.0.0.1:${port}/')
       const heard = []
       return new Promise((resolve) => {
         const client = connect('${url}', {
           onMessage: (message) => {
             heard.push(message)
             if (heard.length === 2) client.calls.add(2, 3).then(({ sum }) => resolve([...heard, sum].join()))
           },
         })
         client.send('hello')
       })`,
    )
    t.equal(text, 'welcome,1:hello,5')
  })
})

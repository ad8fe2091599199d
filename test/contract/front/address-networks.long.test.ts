/** Two fronts in unprivileged containers, each with two cards and a stateful firewall. Their clients are behind NAT. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { Agent, createServer, type IncomingMessage, type RequestOptions, request } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import {
  OUTER_ADDRESS as ADDRESS,
  addFirewalls,
  addOuter,
  isolateOuter,
  silence,
  translateClients,
  unplug,
} from '../../addresses/network.ts'
import { isInstalled } from '../../addresses/programs.ts'
import { PORTS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { inOwnNetwork, SWITCH_ADDRESS } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork({ isContainer: true })
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps() || (!isInstalled('nft') && 'needs nftables')
const LARGE = 'x'.repeat(150_000)
/** Longer than `front.moveTimeoutMs`. */
const SLOW_MS = 4_000

async function ask(path: string, options: RequestOptions = {}): Promise<IncomingMessage> {
  const sent = request({ host: ADDRESS, port: PORTS.http, path, agent: false, ...options })
  const [response] = await once(sent.on('error', () => {}).end(), 'response')
  return response
}

/** A client with one connection. Each call resolves with the front that has served it, or with what went wrong. */
function keptClient(): () => Promise<unknown> {
  const agent = new Agent({ keepAlive: true, keepAliveMsecs: 600_000 })
  const ports = new Set<unknown>()
  return async () => {
    const response = await ask('/large', { agent, signal: AbortSignal.timeout(30_000) })
    if (ports.add(response.socket.localPort).size > 1) return 'another connection'
    return (await text(response)) === LARGE && response.headers['aries-node']
  }
}

/** Resolves when an event stream is open. `end`: its text, or the code of its error. */
async function listen(): Promise<{ end: Promise<unknown> }> {
  const response = await ask('/events', { signal: AbortSignal.timeout(60_000) })
  const told = once(response.socket, 'error').then(([error]) => error.code)
  return { end: text(response).catch(() => told) }
}

t.test('virtual addresses on real networks', { skip }, async (t) => {
  const rig = await Rig.create({
    fronts: 2,
    virtualAddresses: [ADDRESS],
    config: {
      front: { passOn: false, shards: 1, moveTls: true, idleTimeoutMs: 600_000 },
      routes: [{ path: '/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }],
    },
  })
  let slowCount = 0
  const upstream = createServer({ keepAliveTimeout: 600_000 }, ({ url }, response) => {
    if (url === '/events')
      response.setHeader('content-type', 'text/event-stream').write('data: 1\n\n')
    else if (url === '/slow' && ++slowCount) setTimeout(() => response.end('done'), SLOW_MS)
    else response.end(LARGE)
  }).listen(PORTS.upstream, SWITCH_ADDRESS)
  const webSockets = new WebSocketServer({ server: upstream })
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    upstream.close().closeAllConnections()
    return rig.stop()
  })
  addOuter(rig)
  addFirewalls(rig)
  translateClients(ADDRESS)
  rig.shrinkBuffers()
  const preload = join(import.meta.dirname, '../../addresses/fixtures/failing-successor.cjs')
  await Promise.all(rig.ids.map((id) => rig.start(id, ['env', `NODE_OPTIONS=-r ${preload}`])))
  const infoAt = async (id: string) => (await rig.status(id)).addresses![0]!
  /** Resolves with the holder and the standby, when both are well. */
  const roles = async (): Promise<[string, string]> => {
    await until('both are well', async () => {
      const [a, b] = await Promise.all(rig.ids.map(infoAt))
      return a!.holder === b!.holder && a!.whyNot === null && b!.whyNot === null
    })
    return (await rig.holder(ADDRESS)) === 'f1' ? ['f1', 'f2'] : ['f2', 'f1']
  }
  const servedBy = (id: string): Promise<void> =>
    until(`${id} serves`, async () => {
      const { statusCode, headers } = (
        await ask('/', { signal: AbortSignal.timeout(2_000) })
      ).resume()
      return statusCode === 200 && headers['aries-node'] === id
    })

  await t.test('connections move there and back, and those that cannot end in order', async (t) => {
    const [holder, standby] = await roles()
    const scale = (is: number) => writeFileSync('/proc/sys/net/ipv4/tcp_window_scaling', String(is))
    const [usual, unscaled] = [keptClient(), keptClient()]
    await usual()
    scale(0)
    await unscaled()
    scale(1)
    const download = connect(PORTS.http, ADDRESS).pause()
    download.write('GET /large HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n')
    const events = await listen()
    const ws = new WebSocket(`ws://${ADDRESS}:${PORTS.http}`)
    const [[served]] = await Promise.all([once(webSockets, 'connection'), once(ws, 'open')])
    served.send(LARGE)
    await once(ws, 'message')
    const closed = once(ws, 'close')

    const [move] = await rig.handOver(holder)
    t.strictSame(move!.ended, { stream: 1, tunnel: 1 })
    t.equal(await events.end, 'data: 1\n\n')
    t.equal((await closed)[0], 1012)
    t.ok((await text(download)).endsWith(LARGE), 'a download that was not read yet is whole')
    t.strictSame([await usual(), await unscaled()], [standby, standby])
    await rig.handOver(standby)
    t.strictSame([await usual(), await unscaled()], [holder, holder])
  })

  await t.test(
    'a connection whose port the firewall has translated is closed, and not moved',
    async (t) => {
      const [holder] = await roles()
      const chain = `chain in { type nat hook prerouting priority 0; tcp dport 80 dnat to :${PORTS.http}; }`
      rig.run(holder, 'nft', `table ip ports { ${chain}; }`)
      const response = await ask('/', { port: 80, agent: new Agent({ keepAlive: true }) })
      const closed = once(response.socket, 'close')
      await text(response)
      t.match(await rig.handOver(holder), [{ ended: { other: 1 } }])
      await closed
    },
  )

  await t.test(
    'TLS records are as small as the client has asked',
    { skip: !isInstalled('openssl') && 'needs openssl' },
    async (t) => {
      const args = `s_client -quiet -tls1_3 -maxfraglen 4096 -connect ${ADDRESS}:${PORTS.https}`
      const client = spawn('openssl', args.split(' '), { stdio: ['pipe', 'pipe', 'ignore'] })
      client.stdin.end('GET /large HTTP/1.1\r\nHost: shop.example\r\nConnection: close\r\n\r\n')
      t.ok((await text(client.stdout)).endsWith(LARGE))
    },
  )

  await t.test(
    'a standby that loses its inner cable disturbs nobody, nor does a named interface',
    async (t) => {
      const [holder, standby] = await roles()
      const client = keptClient()
      await client()
      const before = rig.ids.map((id) => rig.log(id).length)
      const since = (id: string): string => rig.log(id).slice(before[rig.indexOf(id)])
      rig.setAddresses([{ address: ADDRESS, interface: 'eth1' }])
      const repair = unplug(rig, standby, 'inner')
      await until('its gossip has given up', () => since(standby).includes('"state":"unreachable"'))
      t.equal(await client(), holder)
      t.notMatch(since(standby) + since(holder), /address (taken|released)/)
      repair()
    },
  )

  const failures = {
    'its inner cable': (id: string) => unplug(rig, id, 'inner'),
    'its inner network, but no carrier': (id: string) => silence(rig, id, 'inner'),
    'its outer network, but no carrier': (id: string) => silence(rig, id, 'outer'),
  }
  for (const [what, fail] of Object.entries(failures)) {
    await t.test(`the standby takes over from a holder that loses ${what}`, async (t) => {
      const [holder, standby] = await roles()
      await servedBy(holder)
      const events = await listen()
      const repair = fail(holder)
      await servedBy(standby)
      t.equal(await events.end, 'ECONNRESET', 'a silent client is told')
      repair()
    })
  }

  await t.test(
    'a front whose new process fails at the last step goes on with its address',
    async (t) => {
      const [holder] = await roles()
      await servedBy(holder)
      const client = keptClient()
      await client()
      writeFileSync(join(rig.folder, 'fail'), '')
      process.kill(rig.pidOf(holder), 'SIGUSR2')
      await until('it has failed', () => rig.log(holder).includes('did not take over'))
      rmSync(join(rig.folder, 'fail'))
      t.match(await infoAt(holder), { holder, isAble: true })
      t.equal(await client(), holder)
    },
  )

  await t.test('neither a drain nor a restart cuts slow requests', async (t) => {
    const [holder, standby] = await roles()
    const outcomes = new Set<unknown>()
    let isOver = false
    const agents = [new Agent({ keepAlive: true }), false, false, false]
    const clients = agents.map(async (agent, i) => {
      for (await sleep((i * SLOW_MS) / agents.length); !isOver;) {
        outcomes.add(await ask('/slow', { method: 'POST', agent }).then(text).catch(String))
      }
    })
    await until('all have begun', () => slowCount >= agents.length)
    t.match(await rig.handOver(holder), [{ to: standby, failure: null }])
    const events = await listen()
    await rig.succeed(standby, 'restart', standby)
    isOver = true
    await Promise.all(clients)
    t.strictSame([...outcomes], ['done'])
    await rig.handOver(standby)
    t.not(await events.end, 'ABORT_ERR', 'a stream of the replaced process does not hang')
  })

  await t.test(
    'the holder takes its address back after a late command of the standby',
    async (t) => {
      const file = (name: string): string => join(rig.folder, name)
      const script =
        '[ $1 = take ] || exit 0; touch began-$3; while [ -e wait-$3 ]; do sleep 0.1; done; echo $3 >> routes'
      writeFileSync(file('move.sh'), script)
      for (const id of rig.ids) writeFileSync(file(`wait-${id}`), '')
      rig.setAddresses([{ address: '203.0.113.7', command: ['sh', 'move.sh'], timeoutMs: '10m' }])
      const hasBegun = (id: string): boolean => existsSync(file(`began-${id}`))
      await until('one takes it', () => rig.ids.some(hasBegun))
      const [holder, standby] = hasBegun('f1') ? ['f1', 'f2'] : ['f2', 'f1']
      t.match(
        (await rig.aries(holder, 'status')).stdout,
        /^203.0.113.7 +none .*its command is taking it/m,
      )
      rmSync(file(`wait-${holder}`))
      for (const id of rig.ids) rig.run(id, 'ip', 'address', 'add', '203.0.113.7/32', 'dev', 'lo')
      execFileSync('ip', ['route', 'add', '203.0.113.7', 'via', rig.hostOf(holder)])
      const client = await ask('/events', { host: '203.0.113.7' })
      const repair = silence(rig, standby, 'inner')
      await until('the standby takes it', () => hasBegun(standby))
      repair()
      const routes = (): string[] => readFileSync(file('routes'), 'utf8').trim().split('\n')
      await until(
        'the dispute is over',
        async () => routes().length > 1 && (await infoAt(standby)).holder === holder,
      )
      rmSync(file(`wait-${standby}`))
      await until('it is back', () => routes().includes(standby) && routes().at(-1) === holder)
      client.destroy()
    },
  )

  const killAll = async (): Promise<void> => {
    for (const id of rig.ids) await rig.end(id, 'SIGKILL', (await rig.status(id)).pid)
    rig.setAddresses([ADDRESS])
  }

  await t.test('connections move between fronts in a private VLAN', async (t) => {
    await killAll()
    t.teardown(isolateOuter(rig))
    await rig.start('f1')
    await servedBy('f1')
    const client = keptClient()
    t.equal(await client(), 'f1')
    await until('f1 counts its client', async () => Boolean((await infoAt('f1')).connections))
    await rig.start('f2')
    // Time for a false takeover.
    await sleep(6_000)
    t.equal(await client(), 'f1')
    await roles()
    await rig.handOver('f1')
    t.equal(await client(), 'f2')
  })

  await t.test('the standby takes over if a switch port was dead before both started', async () => {
    await killAll()
    silence(rig, 'f1', 'outer')
    await rig.start('f1')
    await rig.holder(ADDRESS, (id) => id === 'f1')
    await rig.start('f2')
    await servedBy('f2')
  })
})

/** Connections move with their virtual address. `ARIES_SEED` gives the clients other bytes and moments. */
import { once } from 'node:events'
import { createServer, get, type IncomingMessage } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import {
  allAnswered,
  everyClient,
  FLOOD_BYTES,
  failuresOf,
  TcpClient,
} from '../../addresses/clients.ts'
import { browserClient, curlClient, gnutlsClient, isInstalled } from '../../addresses/programs.ts'
import { ADDRESS, ADDRESS6, PORTS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { noBrowser } from '../../helpers/browser.ts'
import { inOwnNetwork, SWITCH_ADDRESS } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const SEED = process.env['ARIES_SEED'] ?? '1'
const skip = whyNoVirtualIps()

t.test('connections move with their address', { skip }, async (t) => {
  const rig = await Rig.create({
    fronts: 2,
    hasNode: true,
    virtualAddresses: [ADDRESS, ADDRESS6].map((address) => ({ address, failback: false })),
    config: {
      // A response is never cut because the machine is slow.
      front: { passOn: false, moveTls: true, moveTimeoutMs: 60_000 },
      routes: [{ path: '/upstream/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }],
    },
  })
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    return rig.stop()
  })
  rig.shrinkBuffers()
  await rig.startAll()
  await rig.holder(ADDRESS6)
  const other = (id: string): string => (id === 'f1' ? 'f2' : 'f1')
  /** Resolves with the move of `ADDRESS`. */
  const move = async () => {
    const moves = await rig.handOver(await rig.holder(ADDRESS))
    return moves.find(({ address }) => address === ADDRESS)!
  }
  await rig.holder(ADDRESS)
  const clients = [ADDRESS, ADDRESS6].flatMap((address) => everyClient(address, SEED))
  t.teardown(() => {
    for (const client of clients) client.close()
  })
  await Promise.all(clients.map((client) => client.start()))

  await t.test('clients notice nothing of drains, also when packets are lost', async (t) => {
    const programs = {
      ...(isInstalled('curl') && { curl: await curlClient(t, ADDRESS) }),
      ...(isInstalled('gnutls-cli') && { GnuTLS: await gnutlsClient(t, ADDRESS) }),
      ...(!noBrowser && { Chromium: await browserClient(t, ADDRESS) }),
    }
    for (const name of ['curl', 'GnuTLS', 'Chromium'])
      if (!(name in programs)) t.pass(name, { skip: `${name} is not installed` })
    if (isInstalled('nft')) rig.losePackets(ADDRESS, 2)
    else t.pass('packets are lost', { skip: 'needs nftables' })
    for (let i = 0; i < 2; i++) {
      const { moved, ended, failure } = await move()
      t.equal(failure, null)
      t.equal(moved['webSocket'], 9 + Number(!noBrowser))
      t.ok(moved['http1']! >= 2 && moved['tcp']! >= 2)
      const { http2: _ofBrowser, ...others } = ended
      t.strictSame(others, {})
      await allAnswered(clients)
    }
    for (const [name, program] of Object.entries(programs))
      t.equal(await program.finish(), undefined, name)
    t.strictSame(failuresOf(clients), [])
  })

  await t.test(
    'they go on where they were when the other machine fails in the middle',
    { skip: !isInstalled('nft') && 'needs nftables' },
    async (t) => {
      const from = await rig.holder(ADDRESS)
      // The other machine falls silent in the middle of the connections.
      const rules = [
        'add table inet dead',
        'add chain inet dead in { type filter hook input priority 0; }',
        `add rule inet dead in tcp dport ${PORTS.fronts} quota over 100 kbytes drop`,
      ]
      rig.run(other(from), 'nft', rules.join('; '))
      const { code, stdout } = await rig.aries(from, 'drain', from)
      rig.run(other(from), 'nft', 'delete table inet dead')
      t.equal(code, 1)
      t.match(stdout, `${from} is not drained, and stays in use`)
      t.match(stdout, `${ADDRESS} did not move: ${other(from)} did not take it: `)
      t.equal(await rig.holder(ADDRESS), from)
      await allAnswered(clients)
      t.strictSame(failuresOf(clients), [])
      t.match(
        await rig.read(from, '/metrics'),
        /^aries_front_address_failed_moves_total\{.*\} [12]$/m,
      )
    },
  )

  await t.test('ends and counts connections that cannot move', async (t) => {
    // A silent client learns of its end by packets that nobody sends again.
    if (isInstalled('nft')) rig.keepPackets()
    const [download, goneAway] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const upstream = createServer(async ({ url }, response) => {
      const type = url === '/upstream/download' ? 'text/plain' : 'text/event-stream'
      response.writeHead(200, { 'content-type': type }).write('first\n')
      if (url === '/upstream/events') return
      await (type === 'text/plain' ? download : goneAway).promise
      response.end('last\n')
    }).listen(PORTS.upstream, SWITCH_ADDRESS)
    new WebSocketServer({ server: upstream })
    t.teardown(() => upstream.close().closeAllConnections())
    const fetched = (path: string): Promise<IncomingMessage> =>
      new Promise((resolve, reject) => {
        const url = `http://${ADDRESS}:${PORTS.http}/upstream/${path}`
        get(url, { agent: false }, resolve).on('error', reject)
      })
    const closeOf = async (ws: WebSocket): Promise<{ code: Promise<number> }> => {
      await once(ws, 'open')
      ws.on('error', () => {})
      return { code: new Promise((resolve) => ws.once('close', resolve)) }
    }
    const events = text(await fetched('events')).catch((error: NodeJS.ErrnoException) => error.code)
    const running = text(await fetched('download'))
    const tunnel = await closeOf(new WebSocket(`ws://${ADDRESS}:${PORTS.http}/upstream/tunnel`))
    const old = { rejectUnauthorized: false, maxVersion: 'TLSv1.2' } as const
    const tls12 = await closeOf(new WebSocket(`wss://${ADDRESS}:${PORTS.https}/mirror/old`, old))
    const http2 = connectHttp2(`https://${ADDRESS}:${PORTS.https}`, { rejectUnauthorized: false })
    const goaways: number[] = []
    http2.on('goaway', (_, lastStream) => goaways.push(lastStream))
    // Its open stream keeps the client from closing after the first GOAWAY.
    const stream = http2.request({ ':path': '/upstream/until-goaway' })
    const streamed = text(stream)
    http2.once('goaway', () => http2.once('goaway', () => goneAway.resolve()))
    await once(stream, 'response')
    t.equal(
      http2.remoteSettings.enableConnectProtocol,
      false,
      'WebSockets use connections that move',
    )

    const from = await rig.holder(ADDRESS)
    const begun = (): number => rig.log(from).split('moving the address').length
    const before = begun()
    const draining = rig.aries(from, 'drain', from)
    await until('the move has begun', () => begun() > before)
    download.resolve()
    const { code, stdout } = await draining
    await rig.aries(from, 'undrain', from)
    t.equal(code, 0)
    t.match(stdout, '1 HTTP/2 connection did not move: told to connect again by GOAWAY')
    t.match(stdout, '1 TLS connection did not move')
    t.match(stdout, '1 event stream did not move: ended')
    t.match(stdout, '1 tunnel did not move: closed with code 1012')
    t.equal(await running, 'first\nlast\n', 'a running response ends')
    t.strictSame(goaways, [2 ** 31 - 1, 1])
    t.equal(await streamed, 'first\nlast\n')
    t.strictSame([await tls12.code, await tunnel.code, await events], [1012, 1012, 'first\n'])
  })

  await t.test(
    'a front that stops hands over, and `aries restart` goes machine by machine',
    async (t) => {
      const from = await rig.holder(ADDRESS)
      const url = (host: string): string => `ws://${host}:${PORTS.http}/sleeper/woken`
      const woken = new WebSocket(url(ADDRESS))
      await once(woken, 'open')
      t.equal(await rig.end(from, 'SIGTERM'), 0)
      t.strictSame(rig.machinesWith(ADDRESS), [other(from)])
      await rig.start(from)
      const worker = () => rig.read('n1', '/api/workers?contains=woken')
      await until('it sleeps', async () => (await worker()).includes('"asleep":true'))
      const sending = setInterval(() => woken.send('awake'), 50)
      await once(woken, 'message')
      // The host learns that the front at which the session began has restarted. Each shard tells it.
      const others = Array.from({ length: 12 }, () => new WebSocket(url(rig.hostOf(from))))
      await Promise.all(others.map((ws) => once(ws, 'open')))
      clearInterval(sending)
      let isEchoed = false
      woken.on('message', (data: Buffer) => {
        isEchoed ||= data.toString() === 'last'
      })
      woken.send('last')
      await until('its last message is back', () => isEchoed || woken.readyState !== woken.OPEN)
      t.ok(isEchoed, 'the session that has moved is still there')
      for (const ws of [woken, ...others]) ws.terminate()
      await allAnswered(clients)
      const { code, stdout, stderr } = await rig.aries('n1', 'restart', other(from), from)
      t.equal(code, 0, stderr)
      t.match(
        stdout,
        new RegExp(
          `${ADDRESS} moved to ${from} with 9 WebSockets.*${ADDRESS} moved to ${other(from)} with 9`,
          's',
        ),
      )
      await Promise.all(clients.map((client) => client.finish()))
      t.strictSame(failuresOf(clients), [])
      t.notMatch(rig.logs(1_000), /"level":"error"|secret/i)
    },
  )

  await t.test('a connection that both sides have ended moves with its unread data', async (t) => {
    const client = await new TcpClient(ADDRESS, SEED, 'half-closed', FLOOD_BYTES).start()
    t.equal((await move()).failure, null)
    await client.finish()
    t.strictSame(failuresOf([client]), [])
  })
})

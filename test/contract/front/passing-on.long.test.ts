/** A virtual IP moves at once, and its old holder finishes what runs. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { allAnswered, everyClient, failuresOf } from '../../addresses/clients.ts'
import { frontAt, HELD_ROUTE, HeldAnswers } from '../../addresses/held-answers.ts'
import { addFirewalls, addNarrowPath, translateClients } from '../../addresses/network.ts'
import { isInstalled } from '../../addresses/programs.ts'
import { ADDRESS, ADDRESS6, type Move, PORTS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { inOwnNetwork } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps() || (!isInstalled('nft') && 'needs nftables')
const ADDRESSES = [ADDRESS, ADDRESS6]

t.test('three fronts behind NAT and strict firewalls', { skip }, async (t) => {
  const rig = await Rig.create({
    fronts: 3,
    hasNode: true,
    virtualAddresses: ADDRESSES.map((address) => ({ address, failback: false })),
    config: {
      gossip: { preset: 'lan' },
      front: { moveTls: true, handoverSpreadMs: 500 },
      routes: [HELD_ROUTE],
    },
  })
  const upstream = new HeldAnswers()
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    upstream.close()
    return rig.stop()
  })
  rig.shrinkBuffers()
  addFirewalls(rig)
  translateClients(ADDRESS)
  const far = await addNarrowPath(rig)
  await rig.startAll()

  /** Resolves when another front serves new clients. `moves` resolves when the drain has returned. */
  const drain = async (address: string, ...flags: string[]) => {
    const from = await rig.holder(address)
    let hasReturned = false
    const moves = rig.aries(from, 'drain', from, '--json', ...flags).then(({ stdout }) => {
      hasReturned = true
      return (JSON.parse(stdout) as { addresses: Move[] }).addresses
    })
    const to = await rig.holder(address, (id) => id !== from)
    await until(`${to} serves`, async () => (await frontAt(address)) === to)
    const move = moves.then((all) => all.find((each) => each.address === address)!)
    // The front may be killed.
    move.catch(() => {})
    return { from, to, move, hasReturned: () => hasReturned }
  }
  const undrain = async (...ids: string[]): Promise<void> => {
    for (const id of ids) await rig.succeed(id, 'undrain', id)
    await until('nothing is left', () => rig.ids.every((id) => rig.tracesAt(id).length === 0))
  }

  for (const address of ADDRESSES) {
    await t.test(`answers and uploads outlive the move of ${address}`, async (t) => {
      await rig.holder(address)
      const clients = await Promise.all(everyClient(address, address).map((each) => each.start()))
      const answers = await upstream.start(address)
      const { from, to, move, hasReturned } = await drain(address)
      const connectionsAt = async (id: string) =>
        (await rig.status(id)).addresses!.find((each) => each.address === address)!.connections
      await until(
        'the others have followed',
        async () => (await connectionsAt(from)) === answers.count,
      )
      await allAnswered(clients)
      execFileSync('ip', ['neighbour', 'flush', 'to', address])
      t.equal(await frontAt(address), to, 'only the holder answers for the address')
      t.notOk(hasReturned(), 'the drain waits')
      t.match((await rig.aries(to, 'status')).stdout, `finishes 9 connections at ${address}`)
      t.same(await answers.end(), [])
      t.match(await move, { to, failure: null, moved: { webSocket: 9 }, finishedMs: Number })
      t.equal((await move).ended['response'], undefined)
      await undrain(from)
      await allAnswered(clients)
      await Promise.all(clients.map((each) => each.finish()))
      t.same(failuresOf(clients), [])
    })
  }

  await t.test('the old holder learns of a smaller MTU on the path', async (t) => {
    const urls = [ADDRESS, `[${ADDRESS6}]`].map((host) => `http://${host}:${PORTS.http}/held`)
    const script = `Promise.all(${JSON.stringify(urls)}.map(async (url) => (await (await fetch(url)).text()).length)).then((all) => console.log(all.join()))`
    const client = spawn(far.on[0]!, [...far.on.slice(1), process.execPath, '-e', script], {
      env: { PATH: process.env['PATH'] },
    })
    t.teardown(() => void client.kill())
    await until('both downloads run', () => upstream.responses.length === 2)
    const holders = await Promise.all(ADDRESSES.map((address) => rig.holder(address)))
    const drains = [...new Set(holders)].map((id) => rig.succeed(id, 'drain', id))
    for (const address of ADDRESSES) await rig.holder(address, (id) => !holders.includes(id))
    far.narrow()
    for (const response of upstream.responses.splice(0)) response.end('x'.repeat(100_000))
    t.equal(await text(client.stdout), '100006,100006\n')
    await Promise.all(drains)
    await undrain(...holders)
  })

  await t.test('the unread rest of a finished response follows', async (t) => {
    const holder = await rig.holder(ADDRESS)
    const socket = connect(PORTS.http, ADDRESS).pause()
    socket.write('GET /held HTTP/1.0\r\n\r\n')
    await until('the download runs', () => upstream.responses.length === 1)
    const response = upstream.responses.pop()!
    let bytes = 'first '.length
    await until('the client takes no more', () => {
      bytes += 4_000
      response.write('x'.repeat(4_000))
      return /timer:\(persist/.test(rig.run(holder, 'ss', '-to'))
    })
    response.end()
    await until('the front has closed', () => /FIN-WAIT-1/.test(rig.run(holder, 'ss', '-t')))
    t.match(await (await drain(ADDRESS)).move, { moved: { closing: 1 } })
    t.equal((await text(socket)).split('\r\n\r\n')[1]!.length, bytes)
    await undrain(holder)
  })

  await t.test('--finish-timeout cuts the answers, and ends the drain', async (t) => {
    const answers = await upstream.start(ADDRESS)
    const { from, move } = await drain(ADDRESS, '--finish-timeout', '0')
    t.equal((await answers.ended()).length, answers.count)
    t.match(await move, { failure: null, ended: { response: answers.count } })
    await undrain(from)
  })

  await t.test('a reload of the firewalls costs nothing', async (t) => {
    const answers = await upstream.start(ADDRESS)
    const { from, move } = await drain(ADDRESS)
    for (const id of rig.ids) rig.run(id, 'nft', 'flush ruleset')
    t.same(await answers.end(), [])
    await move
    await undrain(from)
    addFirewalls(rig)
  })

  await t.test('a packet that nobody knows is passed once each way, and refused', async (t) => {
    const answers = await upstream.start(ADDRESS, ['HTTP/1.1'])
    const { from, to, move } = await drain(ADDRESS)
    await until('both pass', () => /goto sort/.test(rig.run(from, 'nft', 'list ruleset')))
    const socket = connect(PORTS.http, ADDRESS)
    await once(socket, 'connect')
    const rule = `ip daddr ${ADDRESS} @th,256,32 0x6c6f7374 counter`
    execFileSync('nft', [
      `table bridge count { chain across { type filter hook forward priority 0; ${rule}; }; }`,
    ])
    // The holder loses the connection, and its reset is lost, too.
    const lose =
      'table ip lose { chain out { type filter hook output priority 0; tcp flags rst drop; }; }'
    rig.run(to, 'nft', lose)
    rig.run(to, 'ss', '--kill', '--tcp', 'state', 'established', `src ${ADDRESS}:${PORTS.http}`)
    rig.run(to, 'nft', 'flush ruleset')
    socket.write('lost')
    t.match(await once(socket, 'error'), [{ code: 'ECONNRESET' }])
    t.match(String(execFileSync('nft', ['list table bridge count'])), / packets 2 /)
    t.same(await answers.end(), [])
    await move
    await undrain(from)
  })

  await t.test("the packets of other programs stay at the holder's machine", async (t) => {
    const answers = await upstream.start(ADDRESS, ['HTTP/1.1'])
    const { from, to, move } = await drain(ADDRESS)
    const translate = `chain in { type nat hook prerouting priority 0; tcp dport 80 dnat to :${PORTS.http}; }`
    rig.run(to, 'nft', `table ip other { ${translate}; }`)
    const count = 'chain in { type filter hook prerouting priority -400; tcp dport 80 counter; }'
    rig.run(from, 'nft', `table ip other { ${count}; }`)
    const response = await fetch(`http://${ADDRESS}/front`, { method: 'HEAD' })
    t.equal(response.headers.get('aries-node'), to)
    t.match(rig.run(from, 'nft', 'list table ip other'), / packets 0 /)
    t.same(await answers.end(), [])
    await move
    await undrain(from)
    for (const id of [from, to]) rig.run(id, 'nft', 'delete table ip other')
  })

  await t.test('the address moves back, and the answers of both fronts go on', async (t) => {
    const first = await upstream.start(ADDRESS)
    const there = await drain(ADDRESS)
    const second = await upstream.start(ADDRESS)
    await rig.succeed(there.from, 'undrain', there.from)
    const back = await drain(ADDRESS)
    t.equal(back.to, there.from)
    t.same([await first.end(), await second.end()], [[], []])
    await Promise.all([there.move, back.move])
    await undrain(back.from)
  })

  await t.test('a client uses its port again while the address is away', async (t) => {
    const ask = (line: string) =>
      connect({ host: ADDRESS6, port: PORTS.http, localPort: 20_001 }).on(
        'connect',
        function (this: Socket) {
          this.write(`${line} HTTP/1.0\r\n\r\n`)
        },
      )
    await text(ask('GET /front'))
    const there = await drain(ADDRESS6)
    await there.move
    const third = rig.ids.find((id) => id !== there.from && id !== there.to)!
    await rig.succeed(third, 'drain', third)
    await undrain(there.from)
    t.match(rig.run(there.from, 'ss', '-tan'), /TIME-WAIT.*:20001/)
    const answer = text(ask('GET /held'))
    await until('the answer runs', () => upstream.responses.length === 1)
    const back = await drain(ADDRESS6)
    t.notMatch(rig.run(there.from, 'ss', '-tan'), /:20001/)
    upstream.responses.pop()!.end('x'.repeat(1_000_000))
    t.equal((await answer).split('first ')[1]!.length, 1_000_000)
    await back.move
    await undrain(third, back.from)
  })

  await t.test('a move to a third front costs only the oldest connections', async (t) => {
    const first = await upstream.start(ADDRESS)
    const there = await drain(ADDRESS)
    const second = await upstream.start(ADDRESS)
    const further = await drain(ADDRESS)
    t.equal((await first.ended()).length, first.count, 'their clients are told')
    t.same(await second.end(), [])
    await Promise.all([there.move, further.move])
    await undrain(there.from, further.from)
  })

  await t.test("a connection from the next front's own machine moves as before", async (t) => {
    const from = await rig.holder(ADDRESS)
    const script = `process.stdin.pipe(net.connect(${PORTS.tcp}, '${ADDRESS}')).pipe(process.stdout)`
    const clients = rig.ids
      .filter((id) => id !== from)
      .map((id) => {
        const [program, ...args] = rig.machines.on(rig.indexOf(id))
        const env = { PATH: process.env['PATH'] }
        return spawn(program!, [...args, process.execPath, '-e', script], { env })
      })
    t.teardown(() => clients.forEach((client) => void client.kill()))
    const echoes = (words: string) =>
      Promise.all(
        clients.map(async ({ stdin, stdout }) => {
          stdin.write(words)
          return String((await once(stdout, 'data', { signal: AbortSignal.timeout(30_000) }))[0])
        }),
      )
    t.same(await echoes('before'), ['before', 'before'])
    t.match(await (await drain(ADDRESS)).move, { moved: { tcp: 2 } })
    t.same(await echoes('after'), ['after', 'after'])
    await undrain(from)
  })

  await t.test('a front that stops gives its address away, and then finishes', async (t) => {
    const from = await rig.holder(ADDRESS)
    const answers = await upstream.start(ADDRESS)
    const exitCode = rig.end(from, 'SIGTERM')
    await until('another front serves', async () => (await frontAt(ADDRESS)) !== from)
    t.same(await answers.end(), [])
    t.equal(await exitCode, 0)
    t.same(rig.tracesAt(from), [])
    await rig.start(from)
  })

  await t.test('the last front to stop passes packets on for the one before', async (t) => {
    const from = await rig.holder(ADDRESS)
    const answers = await upstream.start(ADDRESS)
    const exitCodes = [rig.end(from, 'SIGTERM')]
    const to = await rig.holder(ADDRESS, (id) => id !== from)
    const third = rig.ids.find((id) => id !== from && id !== to)!
    await rig.succeed(third, 'drain', third)
    exitCodes.push(rig.end(to, 'SIGTERM'))
    await until(`${to} waits`, () => rig.log(to).includes('connections that it passes on'))
    t.same(await answers.end(), [])
    t.same(await Promise.all(exitCodes), [0, 0])
    await Promise.all([rig.start(from), rig.start(to)])
    await undrain(third)
  })

  await t.test('a failback and a restart wait for no answer', async (t) => {
    await Promise.all(['f2', 'f3'].map((id) => rig.succeed(id, 'drain', id)))
    const start = async () => [await upstream.start(ADDRESS), await upstream.start(ADDRESS6)]
    const holders = (): string[] => ADDRESSES.map((address) => rig.machinesWith(address).join())
    const early = await start()
    rig.setAddresses(ADDRESSES)
    await rig.succeed('f2', 'undrain', 'f2')
    await until('f2 has its share', () => holders().sort().join() === 'f1,f2')
    const late = await start()
    const { pid } = await rig.status('f1')
    const restarted = rig.succeed('n1', 'restart', 'f1')
    await until('f2 has both', () => holders().join() === 'f2,f2')
    t.equal((await rig.status('f1')).pid, pid, 'f1 is replaced when it has finished')
    for (const answers of [...early, ...late]) t.same(await answers.end(), [])
    await restarted
    const successor = (await rig.status('f1')).pid
    t.teardown(() => void process.kill(successor, 'SIGKILL'))
    t.not(successor, pid)
  })
})

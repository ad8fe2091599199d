/**
 * `npm run bench -- objects`: a project with Durable Objects (`loadtest/project`) in Aries and in workerd, which bundle
 * and run the same module. One object and a thousand get durable writes by `storage.put` and by `sql.exec`. Then a
 * hundred clients chat in one object of Aries, which moves to the other node every second. Exits with 1 when a request
 * failed, or a client was disconnected or missed, doubled or mixed up a message.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { ChatClient } from '../test/helpers/chat.ts'
import { TestCluster } from '../test/helpers/cluster.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { measureRound, outcomeOf, type Row } from './keyed-writes.ts'
import { countOption, namesOption, secondsOption } from './options.ts'
import { type Contender, installPeers } from './peers.ts'
import { progress } from './report.ts'
import { inRounds } from './rounds.ts'

const PROJECT = fileURLToPath(new URL('./project', import.meta.url))
const ROOM = '/chat/lobby'

/** `asked`: the speed that Aries must have, as a multiple of workerd's. */
const CASES = [
  { name: 'one object, storage.put', path: 'value', keys: 1, asked: 3 },
  { name: '1,000 objects, storage.put', path: 'value', keys: 1_000, asked: 5 },
  { name: 'one object, sql.exec', path: 'orders', keys: 1, asked: 3 },
  { name: '1,000 objects, sql.exec', path: 'orders', keys: 1_000, asked: 5 },
] as const

interface Options extends RunOptions {
  readonly case: readonly string[]
  readonly seconds: number
  readonly clients: number
  readonly chatSeconds: number
}

const aries: Contender = {
  name: 'Aries',
  async start() {
    const cluster = await TestCluster.start({
      times: 'production',
      heuristics: 'all',
      nodes: 1,
      spareHosts: true,
      config: { cloudflare: PROJECT },
    })
    return { url: cluster.url, stop: () => cluster.stop() }
  },
}

async function write(options: Options): Promise<Row[]> {
  const contenders = [aries, ...installPeers(['workerd'])]
  const rows: Row[] = []
  for (const { path, asked, ...one } of CASES.filter(({ name }) => options.case.includes(name))) {
    const [own, ...peers] = await inRounds(options.rounds, () =>
      measureRound(contenders, { ...one, areNew: false }, path, options.seconds),
    )
    rows.push({ ...own!, asked }, ...peers)
  }
  return rows
}

/** `faults`: what the clients noticed besides the messages. */
async function chat({ clients: count, chatSeconds }: Options) {
  progress(`${count} clients chat for ${chatSeconds} s`)
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes: 2,
    config: { cloudflare: PROJECT },
  })
  try {
    const clients = Array.from({ length: count }, (_, i) => {
      return new ChatClient(`${cluster.url}${ROOM}`, `c${i}`)
    })
    await Promise.all(clients.map((client) => client.opened()))
    let said = 0
    let moves = 0
    const endMs = performance.now() + chatSeconds * 1_000
    const talking = (async () => {
      while (performance.now() < endMs) {
        clients[said % count]!.say(`message ${said}`)
        said++
        await sleep(10)
      }
    })()
    while (performance.now() < endMs) {
      await sleep(1_000)
      const all = await cluster.get('/api/workers')
      const { class: name, key, node } = all.find((each) => each.key === ROOM)!
      const to = cluster.nodeIds.find((id) => id !== node)!
      const path = `/api/workers/${name}/${encodeURIComponent(key)}/move`
      if ((await cluster.post(path, { to })).status === 200) moves++
    }
    await talking
    const isHeard = (): boolean => clients.every(({ onMessage }) => onMessage.length >= said)
    await until('everybody has heard everything', isHeard).catch(() => undefined)
    const faults = clients.flatMap(({ faults }) => faults)
    const missing = clients.reduce((sum, { onMessage }) => sum + said - onMessage.length, 0)
    if (missing > 0) faults.push(`${missing} deliveries are missing`)
    for (const client of clients) client.close()
    const text = `${count} clients in one object, ${moves} moves in ${chatSeconds} s: ${said} messages, ${said * count} deliveries, ${faults.length} faults`
    return { text, faults }
  } finally {
    await cluster.stop()
  }
}

async function run(options: Options): Promise<Outcome> {
  const writes = outcomeOf(await write(options))
  const { text, faults } = await chat(options)
  return {
    rows: writes.rows,
    paragraphs: [...writes.paragraphs, text],
    faults: [...writes.faults, ...new Set(faults)],
  }
}

await runBenchmark<Options>({
  options: [
    namesOption('--case', CASES),
    secondsOption(5),
    countOption('--clients <n>', 'in the chat', 100),
    countOption('--chat-seconds <n>', 'length of the chat', 60),
  ],
  rounds: 3,
  quick: { rounds: 1, seconds: 2, chatSeconds: 5 },
  run,
})

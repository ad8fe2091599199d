/** `npm run bench -- handover`: two machines share an address, in network namespaces. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  breakagesAt,
  breakMove,
  type Consequences,
  MOVE_STEPS,
  PASSING_STEPS,
  startPausingFronts,
} from '../test/addresses/broken-moves.ts'
import { isInstalled } from '../test/addresses/programs.ts'
import { ADDRESS, PORTS } from '../test/addresses/rig.ts'
import { quantile } from '../test/helpers/load.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { Crowd } from './handover/crowd.ts'
import { holderOf, type System, startAries, startHaproxy, startOrigin } from './handover/systems.ts'
import { countOption, listOption, secondsOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const USUAL_PARTS = ['planned', 'failures']
const PARTS = [...USUAL_PARTS, 'steps']
/** `pass-on`: Aries with `front.passOn`, which changes only planned moves. */
const SYSTEMS = ['aries', 'pass-on', 'haproxy']
const PEER = 'HAProxy with keepalived'
/** Each WebSocket sends once in this time, and each busy connection. */
const INTERVALS_MS = { WebSocket: 10_000, 'HTTP/1.1': 1_000 }
/** Long enough for all WebSockets to send, and for a second keepalived to start. */
const MOVE_INTERVAL_MS = 15_000
const ATTEMPT_MS = 25
/** A silent client that has learnt nothing by then never will. */
const SILENT_MS = 6_000

interface Options extends RunOptions {
  readonly seconds: number
  readonly sockets: number
  readonly busy: number
  readonly only?: readonly string[]
  readonly systems?: readonly string[]
  readonly steps?: readonly string[]
}

export interface PlannedRow {
  readonly system: string
  readonly clients: string
  readonly connections: number
  readonly moves: number
  readonly answers: number
  readonly closed: number
  readonly lost: number
  /** Of the longest gap of each client. */
  readonly p50Ms: number
  readonly p99Ms: number
  readonly longestMs: number
}

export interface FailureRow {
  readonly system: string
  readonly failure: string
  /** Until a new connection is answered, and until a silent client learns that its own is gone. */
  readonly servedMs: number
  readonly toldMs: number | 'never'
}

async function planned(name: string, system: System, options: Options): Promise<PlannedRow[]> {
  system.rig.widenPorts()
  await holderOf(system)
  const counts = { WebSocket: options.sockets, 'HTTP/1.1': options.busy }
  const kinds = ['WebSocket', 'HTTP/1.1'] as const
  const crowds: Crowd[] = []
  try {
    for (const kind of kinds) crowds.push(await Crowd.open(kind, counts[kind]))
    await Promise.all(crowds.map((crowd, i) => crowd.talk(INTERVALS_MS[kinds[i]!])))
    const moves = Math.ceil((options.seconds * 1_000) / MOVE_INTERVAL_MS)
    for (let move = 1; move <= moves; move++) {
      progress(`${name}: move ${move} of ${moves}`)
      const holder = await holderOf(system)
      await Promise.all([system.handOver(holder), sleep(MOVE_INTERVAL_MS)])
    }
    await Promise.all(crowds.map((crowd) => crowd.finish()))
    return crowds.map(({ clients }, i) => {
      const sum = (key: 'answers' | 'closed' | 'lost') =>
        clients.reduce((n, each) => n + each[key], 0)
      const gapsMs = clients.map(({ longestGapMs }) => longestGapMs)
      const [p50Ms, p99Ms, longestMs] = [0.5, 0.99, 1].map((q) => quantile(gapsMs, q)) as [
        number,
        number,
        number,
      ]
      const sums = { answers: sum('answers'), closed: sum('closed'), lost: sum('lost') }
      return {
        system: name,
        clients: kinds[i]!,
        connections: clients.length,
        moves,
        ...sums,
        p50Ms,
        p99Ms,
        longestMs,
      }
    })
  } finally {
    for (const crowd of crowds) crowd.stop()
  }
}

/** Resolves with a connection that has been answered. A new one is tried every `ATTEMPT_MS`. */
async function served(): Promise<Socket> {
  const first = Promise.withResolvers<Socket>()
  const attempts: Socket[] = []
  const timer = setInterval(() => {
    const socket = connect(PORTS.http, ADDRESS).on('error', () => {})
    socket.once('data', (data) => String(data).includes(' 200 ') && first.resolve(socket))
    socket.write('GET /number/1 HTTP/1.1\r\nHost: a\r\n\r\n')
    if (attempts.push(socket) > 2_000) first.reject(new Error('the address is not served'))
  }, ATTEMPT_MS)
  const socket = await first.promise.finally(() => clearInterval(timer))
  for (const other of attempts) if (other !== socket) other.destroy()
  return socket
}

async function failures(name: string, system: System): Promise<FailureRow[]> {
  const { machines } = system.rig
  const index = (id: string): number => system.rig.indexOf(id)
  const ways = {
    'process killed': [(id: string) => system.kill(id), (id: string) => system.start(id)],
    'cable pulled': [
      async (id: string) => machines.cut(index(id)),
      async (id: string) => machines.mend(index(id)),
    ],
  } as const
  const rows: FailureRow[] = []
  for (const [failure, [fail, mend]] of Object.entries(ways)) {
    progress(`${name}: ${failure}`)
    const id = await holderOf(system)
    const silent = await served()
    // Both machines listen to each other by then, and the failure meets their timers at a random place.
    await sleep(4_000 + Math.random() * 1_000)
    const startMs = performance.now()
    const since = (): number => performance.now() - startMs
    const told = once(silent, 'close').then(since, since)
    await fail(id)
    ;(await served()).destroy()
    const servedMs = since()
    const toldMs = await Promise.race([told, sleep(SILENT_MS - servedMs, 'never' as const)])
    silent.destroy()
    rows.push({ system: name, failure, servedMs, toldMs })
    await mend(id)
  }
  return rows
}

export interface StepRow extends Consequences {
  readonly system: string
  readonly step: string
  readonly failure: string
}

/** Throws if the fronts do not recover. */
async function brokenMoves(
  system: string,
  passOn: boolean,
  { steps }: Options,
): Promise<StepRow[]> {
  const chosen = (passOn ? PASSING_STEPS : MOVE_STEPS).filter(
    (each) => steps?.includes(each) ?? true,
  )
  const rig = await startPausingFronts(passOn)
  const rows: StepRow[] = []
  try {
    for (const breakage of breakagesAt(chosen)) {
      const failure = `the ${breakage.victim} loses its ${breakage.loses}`
      progress(`${system}, ${breakage.step}: ${failure}`)
      rows.push({ system, step: breakage.step, failure, ...(await breakMove(rig, breakage)) })
    }
    return rows
  } finally {
    await rig.stop()
  }
}

async function using<T>(
  starting: Promise<System>,
  use: (system: System) => Promise<T>,
): Promise<T> {
  const system = await starting
  try {
    return await use(system)
  } finally {
    await system.stop()
  }
}

async function run(options: Options): Promise<Outcome> {
  await enterOwnNetwork()
  const { only = USUAL_PARTS, systems = SYSTEMS } = options
  const settings = [
    ...(systems.includes('aries') ? [['Aries', false] as const] : []),
    ...(systems.includes('pass-on') && isInstalled('nft')
      ? [['Aries, passOn', true] as const]
      : []),
  ]
  const hasPeer = systems.includes('haproxy') && ['haproxy', 'keepalived'].every(isInstalled)
  const origin = await startOrigin()
  const moved: PlannedRow[] = []
  if (only.includes('planned')) {
    for (const [name, passOn] of settings)
      moved.push(
        ...(await using(startAries('lan', true, passOn), (each) => planned(name, each, options))),
      )
    if (hasPeer)
      moved.push(...(await using(startHaproxy(), (each) => planned(PEER, each, options))))
  }
  const failed = await inRounds(only.includes('failures') ? options.rounds : 0, async () => {
    const rows: FailureRow[] = []
    for (const preset of systems.includes('aries') ? ['local', 'lan'] : []) {
      rows.push(
        ...(await using(startAries(preset, false), (each) => failures(`Aries, ${preset}`, each))),
      )
    }
    if (hasPeer) rows.push(...(await using(startHaproxy(), (each) => failures(PEER, each))))
    return rows
  })
  origin.kill()
  const broken: StepRow[] = []
  for (const [name, passOn] of only.includes('steps') ? settings : [])
    broken.push(...(await brokenMoves(name, passOn, options)))
  const own = moved.filter(({ system }) => system !== PEER)
  return {
    rows: [...moved, ...failed, ...broken],
    paragraphs: [
      formatTable(moved, [
        { key: 'system', title: 'planned changes' },
        { key: 'clients', title: 'clients' },
        { key: 'connections', title: 'connections' },
        { key: 'moves', title: 'moves' },
        { key: 'answers', title: 'answers' },
        { key: 'closed', title: 'closed' },
        { key: 'lost', title: 'lost' },
        { key: 'p50Ms', title: 'longest gap p50 ms' },
        { key: 'p99Ms', title: 'p99' },
        { key: 'longestMs', title: 'max' },
      ]),
      formatTable(failed, [
        { key: 'system', title: 'failures' },
        { key: 'failure', title: 'what' },
        { key: 'servedMs', title: 'served again after ms', spread: true },
        { key: 'toldMs', title: 'silent client told after ms', spread: true },
      ]),
      formatTable(broken, [
        { key: 'system', title: 'broken moves' },
        { key: 'step', title: 'step of a move' },
        { key: 'failure', title: 'what' },
        { key: 'unservedMs', title: 'new clients unserved for ms' },
        { key: 'twoHoldersMs', title: 'two holders for ms' },
      ]),
      hasPeer || !systems.includes('haproxy')
        ? ''
        : 'for the peer: apt-get install haproxy keepalived',
      isInstalled('nft') ? '' : 'for `pass-on`: apt-get install nftables',
    ],
    faults: own.flatMap(({ clients, closed, lost }) =>
      closed + lost > 0 ? [`${clients}: ${closed} connections closed, ${lost} messages lost`] : [],
    ),
  }
}

await runBenchmark<Options>({
  options: [
    secondsOption(300),
    countOption('--sockets <n>', 'WebSockets, each with a message every 10 s', 10_000),
    countOption('--busy <n>', 'HTTP/1.1 connections, each with a request every second', 1_000),
    listOption('--only', 'what to measure', PARTS),
    listOption('--systems', 'what holds the address', SYSTEMS),
    listOption('--steps', 'where `--only steps` breaks a move', PASSING_STEPS),
  ],
  rounds: 3,
  quick: { rounds: 1, seconds: 30, sockets: 1_000, busy: 100 },
  help: 'The planned changes run once, with a move every 15 s. The rounds are those of the failures. Needs root.',
  run,
})

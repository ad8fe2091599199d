/**
 * Runs requests through stand-ins of a shard in its own thread, until V8 has compiled their code. They share only the
 * transport with the real shard, and their reports go nowhere.
 */
import type { Logger } from '../../base/log.ts'
import { Port } from '../../base/port.ts'
import { newThread } from '../../base/threads.ts'
import { WARM_UP_MS_MAX } from '../../base/warm-up.ts'
import type { Transport } from '../../net/connection.ts'
import { returnFreedBuffers } from '../../net/ring/malloc-trim.ts'
import { RateTable } from '../../route/rate-table.ts'
import { ENCRYPTION_MARK } from '../../wire/keys/host-ports.ts'
import { Board } from '../balance/board.ts'
import { SharedCounts } from '../balance/shared-counts.ts'
import { probe } from '../listeners/listen.ts'
import { Shard } from './shard.ts'
import type { ShardConfig, ShardSetup, WarmUpOrder } from './shard-ipc.ts'
import type { Entrance, TrafficMethods } from './warm-up-traffic.ts'

const HOST = '127.0.0.1'
/** With one, V8 would specialize the code for its objects and callbacks, and discard it at the first real request. */
const STAND_INS = 2
const SERVERS = 3
/** V8 has optimized a function after a few thousand calls. */
const REQUESTS_MAX = 12_000
/** The time that the last requests and compilations get. */
const ENDING_MS = 300
const CHECK_MS = 50

interface WarmUpDeps {
  readonly log: Logger
  readonly transport: Transport
  /** Whether the warm-up should end before its time. */
  readonly isOver: () => boolean
}

/** V8 discards optimized code together with the last object of a shape that it knows. */
const standIns: Shard[] = []

async function standInSetup(
  real: ShardSetup,
  config: ShardConfig,
  ports: readonly number[],
): Promise<ShardSetup> {
  const upstreams = ports.map((port) => `http://${HOST}:${port}`)
  const nodes = ports.map((port, slot) => ({
    id: `n${slot}`,
    slot,
    host: HOST,
    dataPort: port,
    poolPort: port,
    hostPorts: [port, ENCRYPTION_MARK],
  }))
  const board = new Board()
  for (const { slot } of nodes) board.setState(slot, 'alive')
  board.prices.setOpen(nodes.map(({ slot }) => slot))
  return {
    ...real,
    shard: 0,
    board: board.buffer,
    counts: real.counts && SharedCounts.buffer(2),
    rates: new RateTable().buffer,
    nodes: config.routes.every((route) => 'upstreams' in route) ? [] : nodes,
    inherited: [],
    config: {
      ...config,
      listeners: await probe(config.listeners, []),
      routes: config.routes.map((route) =>
        'upstreams' in route ? { ...route, upstreams } : route,
      ),
    },
  }
}

function entrancesOf({ listeners }: ShardConfig): Entrance[] {
  return listeners.flatMap(({ port, tls, http2 }) =>
    (http2 ? [true, false] : [false]).map((isHttp2) => ({
      port,
      isTls: tls !== undefined,
      isHttp2,
    })),
  )
}

/** A failure only leaves the shard cold. */
export async function warmUp(
  { log, transport, isOver }: WarmUpDeps,
  real: ShardSetup,
  { entry, config }: WarmUpOrder,
): Promise<void> {
  const thread = newThread(new URL(entry), { name: 'warm-up' })
  const traffic = new Port<TrafficMethods>(thread)
  thread.on('message', traffic.receive).on('error', (error: Error) => traffic.close(error))
  const untilMs = performance.now() + WARM_UP_MS_MAX - CHECK_MS
  const timer = setInterval(() => {
    const leftMs = untilMs - performance.now()
    if (leftMs <= 0)
      traffic.close(new Error('the warm-up of the front ends early, because its time is over'))
    else if (leftMs < ENDING_MS || isOver()) traffic.tell('stop')
  }, CHECK_MS)
  try {
    const ports = await traffic.call('listen', { servers: SERVERS })
    const entrances: Entrance[] = []
    for (let i = 0; i < STAND_INS; i++) {
      const setup = await standInSetup(real, config, ports)
      const mainThread = new Port<never>({ postMessage: () => {} })
      const shard = new Shard(
        { log: log.child({}, { level: 'silent' }), transport, mainThread },
        setup,
      )
      standIns.push(shard)
      await shard.start()
      entrances.push(...entrancesOf(setup.config))
    }
    const sent = await traffic.call('send', {
      entrances,
      routes: config.routes.length,
      requestsMax: REQUESTS_MAX,
    })
    log.debug(sent, 'warmed up')
  } catch (error) {
    log.debug({ err: error }, 'the warm-up ended early')
  }
  clearInterval(timer)
  await thread.terminate()
  // Their connections have ended with the thread. A shorter time would be reported as a limit that was reached.
  for (const shard of standIns) void shard.stop({ graceMs: config.front.drainTimeoutMs })
  returnFreedBuffers()
}

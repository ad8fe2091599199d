/** The gossip thread. Its `workerData` is a `ThreadSetup`. */

import { parentPort } from 'node:worker_threads'
import { toAriesError } from '../../base/errors.ts'
import { createLogger, type Logger } from '../../base/log.ts'
import { Port } from '../../base/port.ts'
import { threadSetup } from '../../base/threads.ts'
import { realWorld } from '../../base/world.ts'
import type { ClusterMap } from '../../config/schema.ts'
import { Gossip } from '../gossip.ts'
import type { JoinedNode, LoadVector, MemberMeta, Notice, Place } from '../types.ts'
import type { ServedToGossip, ThreadSetup } from './gossip-ipc.ts'
import { Reporter } from './reporter.ts'

const CHECK_INTERVAL_MS = 250
/** Two missed heartbeats: the main loop lags, and the reported load shows that. */
const LATE_MS = 600
/** How long the main loop may be blocked before other members must consider this one dead. */
const BLOCKED_MS_MAX = 10_000

/**
 * Watches the main loop of the process. While it is blocked, the member still responds, and reports
 * the lag in its load. If it stays blocked, gossip stops too, so that the others take over, until
 * the loop runs again.
 */
class MainLoop {
  readonly #gossip: Gossip
  readonly #log: Logger
  #load: LoadVector | undefined
  #heartbeatMs = performance.now()
  #isSilent = false
  #timer: NodeJS.Timeout | undefined

  constructor(deps: { gossip: Gossip; log: Logger }) {
    this.#gossip = deps.gossip
    this.#log = deps.log
  }

  start(): void {
    this.#timer = setInterval(() => this.#check(), CHECK_INTERVAL_MS)
  }

  stop(): void {
    clearInterval(this.#timer)
    if (this.#isSilent) this.beat()
  }

  beat(): void {
    this.#heartbeatMs = performance.now()
    if (!this.#isSilent) return
    this.#isSilent = false
    this.#log.warn('the main loop is running again, gossip resumes')
    this.#gossip.setSilent(false)
  }

  setLoad(load: LoadVector): void {
    this.#load = load
    this.#gossip.setLoad(load)
  }

  #check(): void {
    const lateMs = performance.now() - this.#heartbeatMs
    if (lateMs < LATE_MS || this.#isSilent) return
    if (this.#load) this.#gossip.setLoad({ ...this.#load, lagMs: Math.round(lateMs) })
    if (lateMs < BLOCKED_MS_MAX) return
    this.#isSilent = true
    this.#log.error(
      `the main loop has been blocked for ${BLOCKED_MS_MAX / 1_000} s: gossip is suspended, so the other members will treat this member as failed; check the load of its machine, and restart the member if it stays blocked`,
    )
    this.#gossip.setSilent(true)
  }
}

const channel = parentPort!
const setup = await threadSetup<ThreadSetup>()
const log = createLogger(setup.log.identity, setup.log.level).child({ component: 'gossip' })
const mainThread = new Port<ServedToGossip>(channel)

const gossip = new Gossip({ log, world: realWorld }, setup.gossip)
const reporter = new Reporter({ gossip, log, mainThread })
const mainLoop = new MainLoop({ gossip, log })
gossip.onNotice = (notice) => mainThread.tell('notice', { notice })

async function end(how: 'leave' | 'stop'): Promise<void> {
  mainLoop.stop()
  await gossip[how]()
  reporter.stop()
  channel.close()
}

const methods = {
  /** Heartbeat of the main loop. Every other message counts as one, too. */
  beat: () => undefined,
  load: ({ load }: { load: LoadVector }) => mainLoop.setLoad(load),
  meta: ({ meta }: { meta: Partial<MemberMeta> }) => gossip.setMeta(meta),
  map: ({ map, leaving }: { map: ClusterMap; leaving: readonly Place[] }) =>
    gossip.setMap(map, leaving),
  keys: ({ keys }: { keys: readonly string[] }) => gossip.setKeys(keys),
  refused: ({ id, hasEnded }: { id: string; hasEnded: boolean }) =>
    gossip.reportRefused(id, hasEnded),
  join: ({ node }: { node: JoinedNode }) => gossip.join(node),
  tell: ({ notices }: { notices: readonly Notice[] }) => gossip.tell(notices),
  probe: ({ id }: { id: string }) => gossip.probe(id),
  leave: () => end('leave'),
  stop: () => end('stop'),
}

export type GossipMethods = typeof methods

try {
  gossip.setMeta(setup.meta)
  if (setup.load) mainLoop.setLoad(setup.load)
  await gossip.start()
  mainThread.tell('started', { members: gossip.members() })
  reporter.start()
  mainLoop.start()
  mainThread.serve(methods)
  channel.on('message', (message) => {
    mainLoop.beat()
    mainThread.receive(message)
  })
} catch (thrown) {
  mainThread.tell('failed', { error: toAriesError(thrown).toBody() })
  channel.close()
}

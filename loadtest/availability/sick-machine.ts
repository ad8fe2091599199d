/** One machine of three becomes slow or half broken. Each has a front, a node and an address; PostgreSQL is at the switch. */
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { Agent, type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import type { ClusterInfo } from '../../src/admin/api.ts'
import { PORTS, Rig } from '../../test/addresses/rig.ts'
import {
  delayPackets,
  dropLargePackets,
  flapLink,
  losePackets,
  type Repair,
} from '../../test/helpers/bad-links.ts'
import { OpenLoop } from '../../test/helpers/load.ts'
import { SWITCH_ADDRESS, SWITCH_SUBNET } from '../../test/helpers/machines.ts'
import { startPostgres } from '../../test/helpers/postgres.ts'
import { until } from '../../test/helpers/until.ts'
import { progress } from '../report.ts'

const ADDRESSES = ['10.77.0.101', '10.77.0.102', '10.77.0.103']
const KEYS = 60
const PER_SECOND = 150
const SOCKETS = 12
const MESSAGE_EVERY_MS = 500
/** A request that takes longer is late, and its client gives up. */
const LATE_MS = 1_000
const LARGE_BODY = { share: 0.1, text: 'x'.repeat(4_000) }
/** Members compare the last ten seconds, which must no longer include the slow first requests. */
const WARM_MS = 14_000
const FAULT_MS = 30_000
/** By then the machine should have left. */
const SETTLED_MS = 15_000
const LOOK_MS = 250

const localFileOf = (rig: Rig, node: string): string => join(rig.folder, `${node}.file`)

/** Each meets the first machine. */
const FAULTS = {
  mtu: () => dropLargePackets(0),
  async disk(rig) {
    rmSync(localFileOf(rig, 'n1'))
    return async () => writeFileSync(localFileOf(rig, 'n1'), '')
  },
  delay: () => delayPackets(0, 200),
  flap: () => flapLink(0, 2_000),
  loss: () => losePackets(0, 20),
} satisfies Record<string, (rig: Rig) => Promise<Repair>>

export type SickEvent = keyof typeof FAULTS
export const SICK_EVENTS = Object.keys(FAULTS) as SickEvent[]

interface SickInit {
  readonly event: SickEvent
  readonly preset: string
  readonly onlyWarns: boolean
}

export interface SickRow {
  readonly part: 'sickness'
  readonly system: string
  readonly event: SickEvent
  /** The share of failed or late requests, summed over the seconds of the fault. */
  readonly outageSeconds: number
  /** Of the requests after `SETTLED_MS`. */
  readonly badPercent: number
  /** Until a healthy front names a member of the machine. NaN: it did not. */
  readonly namedMs: number
  readonly workersBefore: number
  readonly workersAfter: number
  readonly closed: number
}

/** Requests at a steady rate, whatever comes back, and WebSockets that connect again when they are closed. */
class Clients {
  readonly requests: { readonly atMs: number; readonly isBad: boolean }[] = []
  /** For each key, the highest number of a write that was acknowledged. */
  readonly writes = new Map<string, number>()
  closed = 0
  readonly #agent = new Agent({ keepAlive: true })
  readonly #loop = new OpenLoop(PER_SECOND, (n) => this.#send(n))
  readonly #sockets: WebSocket[] = []
  #talking: NodeJS.Timeout | undefined

  start(): void {
    this.#loop.start()
    this.#talking = setInterval(() => {
      for (let i = 0; i < SOCKETS; i++) this.#talk(i)
    }, MESSAGE_EVERY_MS)
  }

  async stop(): Promise<void> {
    clearInterval(this.#talking)
    for (const socket of this.#sockets) socket.removeAllListeners('close').terminate()
    await this.#loop.stop()
    this.#agent.destroy()
  }

  #talk(i: number): void {
    const known = this.#sockets[i]
    if (known?.readyState === WebSocket.OPEN) known.send('1')
    if (known && known.readyState !== WebSocket.CLOSED) return
    const socket = new WebSocket(urlOf(i, `/note/k${i}`), { handshakeTimeout: LATE_MS })
    socket.on('error', () => {}).once('open', () => socket.once('close', () => this.closed++))
    this.#sockets[i] = socket
  }

  /** Of five requests, two write to a worker, and one each reads from one, runs a task, and goes to the upstream. */
  async #send(n: number): Promise<void> {
    const note = `/note/k${Math.floor(Math.random() * KEYS)}`
    const path = [note, note, note, '/echo', '/upstream/1'][n % 5]!
    const method = n % 5 === 0 ? 'GET' : 'POST'
    const body = Math.random() < LARGE_BODY.share ? LARGE_BODY.text : String(n)
    const atMs = performance.now()
    const options = { method, agent: this.#agent, signal: AbortSignal.timeout(LATE_MS) }
    try {
      const sent = request(urlOf(n, path), options).on('error', () => {})
      sent.end(method === 'POST' ? body : undefined)
      const [response] = (await once(sent, 'response')) as [IncomingMessage]
      await finished(response.resume())
      const write = Number(response.headers['write'] ?? 0)
      if (write > (this.writes.get(path) ?? 0)) this.writes.set(path, write)
      this.requests.push({ atMs, isBad: response.statusCode !== 200 })
    } catch {
      this.requests.push({ atMs, isBad: true })
    }
  }
}

function urlOf(n: number, path: string): string {
  return `http://${ADDRESSES[n % ADDRESSES.length]}:${PORTS.http}${path}`
}

/** Each event gets a new cluster, because a member remembers its sickness. Rejects if a write is lost. */
export async function playSickness(init: SickInit): Promise<SickRow> {
  const fixture = (name: string): string => join(import.meta.dirname, `fixtures/${name}.ts`)
  const rig = await Rig.create({
    heuristics: 'all',
    fronts: 3,
    hasNodes: true,
    isPatient: false,
    virtualAddresses: ADDRESSES,
    config: {
      gossip: { preset: init.preset },
      front: { shards: 1 },
      host: { spare: false },
      sickMembers: init.onlyWarns ? 'warn' : 'leave',
      routes: [
        { path: '/upstream/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] },
        { path: '/echo', task: fixture('echo') },
        { path: '/note/:key', worker: fixture('note') },
      ],
    },
  })
  const cleanUps: (() => unknown)[] = []
  try {
    const postgres = await startPostgres({ at: { host: SWITCH_ADDRESS, from: SWITCH_SUBNET } })
    cleanUps.push(() => postgres.stop())
    rig.configure({ store: postgres.url })
    for (const node of rig.nodes) writeFileSync(localFileOf(rig, node), '')
    const start = (id: string) => rig.start(id, ['env', `LOCAL_FILE=${localFileOf(rig, id)}`])
    await Promise.all([...rig.nodes, ...rig.ids].map(start))
    const clients = new Clients()
    cleanUps.push(() => clients.stop())
    return await measure(rig, clients, init)
  } finally {
    for (const cleanUp of cleanUps.toReversed()) await cleanUp()
    await rig.stop()
  }
}

async function measure(rig: Rig, clients: Clients, init: SickInit): Promise<SickRow> {
  const { event, preset, onlyWarns } = init
  const ofMachine = async () => {
    const { members } = JSON.parse(await rig.read('f2', '/api/cluster')) as ClusterInfo
    return members.filter(({ host }) => host === rig.hostOf('f1'))
  }
  const workers = async () => (await ofMachine()).find(({ id }) => id === 'n1')?.workers ?? 0
  const areShared = (): boolean =>
    new Set(ADDRESSES.map((address) => rig.machinesWith(address).join())).size === ADDRESSES.length
  await until('each front has an address', areShared, 120_000)
  clients.start()
  await sleep(WARM_MS)
  const workersBefore = await workers()
  const repair = await FAULTS[event](rig)
  const startMs = performance.now()
  let namedMs = Number.NaN
  while (Number.isNaN(namedMs) && performance.now() - startMs < FAULT_MS) {
    const members = await ofMachine().catch(() => [])
    if (members.some(({ sickness }) => sickness)) namedMs = Math.round(performance.now() - startMs)
    await sleep(LOOK_MS)
  }
  await sleep(Math.max(0, startMs + FAULT_MS - performance.now()))
  for (const { id, sickness } of await ofMachine().catch(() => [])) {
    if (sickness) progress(`${id} is ${sickness.state}: ${sickness.evidence}`)
  }
  const workersAfter = await workers().finally(repair)
  await clients.stop()
  await checkWrites(clients.writes)
  const badShare = (fromMs: number, untilMs: number): number => {
    const sent = clients.requests.filter(
      ({ atMs }) => atMs >= startMs + fromMs && atMs < startMs + untilMs,
    )
    return sent.filter(({ isBad }) => isBad).length / sent.length
  }
  return {
    part: 'sickness',
    system: onlyWarns ? `${preset}, warn` : preset,
    event,
    outageSeconds: (badShare(0, FAULT_MS) * FAULT_MS) / 1_000,
    badPercent: 100 * badShare(SETTLED_MS, FAULT_MS),
    namedMs,
    workersBefore,
    workersAfter,
    closed: clients.closed,
  }
}

async function checkWrites(acknowledged: ReadonlyMap<string, number>): Promise<void> {
  for (const [path, writes] of acknowledged) {
    let kept = 0
    await until(`${path} is served after the repair`, async () => {
      const response = await fetch(urlOf(0, path), { signal: AbortSignal.timeout(5 * LATE_MS) })
      await response.text()
      kept = Number(response.headers.get('write'))
      return response.ok
    })
    if (kept < writes) throw new Error('acknowledged writes are lost')
  }
}

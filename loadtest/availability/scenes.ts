/** The machines of each part of the benchmark, and what happens to them. */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  addOuter,
  OUTER_ADDRESS,
  silence,
  translateClients,
  unplug,
} from '../../test/addresses/network.ts'
import { ADDRESS, nodeBeside, PORTS, Rig, type RigInit } from '../../test/addresses/rig.ts'
import { SWITCH_ADDRESS } from '../../test/helpers/machines.ts'
import { onInterface, runHaproxy } from '../handover/systems.ts'
import { ManagedStore, type StoreRole } from './managed-store.ts'
import { type Backend, KEYS } from './traffic.ts'

const ROOT = join(import.meta.dirname, '../..')
const ROUTED_ADDRESS = '203.0.113.7'
const API_PORT = 9200
const UPSTREAM = { path: '/upstream/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }

export interface Event {
  readonly name: string
  readonly isPlanned?: true
  /** Runs before the measurement. */
  prepare?(): Promise<void>
  /** May return, or resolve with, the function that ends the failure. */
  begin(holder: string, standby: string): unknown
}

export interface Scene {
  readonly rig: Rig
  readonly address: string
  readonly backends: readonly Backend[]
  readonly events: readonly Event[]
}

export interface SceneInit {
  /** That of gossip. Undefined: HAProxy with keepalived. */
  readonly preset: string | undefined
  /** The checkout of the release before. */
  readonly beside: string | undefined
  /** They run at the end, the last one first. */
  readonly cleanUps: (() => unknown)[]
}

async function rigOf({ preset, cleanUps }: SceneInit, init: RigInit): Promise<Rig> {
  const rig = await Rig.create({
    heuristics: 'all',
    ...init,
    isPatient: false,
    config: { gossip: { preset }, front: { shards: 1 }, routes: [UPSTREAM], ...init.config },
  })
  cleanUps.push(() => rig.stop())
  return rig
}

async function startPeer({ cleanUps }: SceneInit, ...args: Parameters<typeof runHaproxy>) {
  const peer = await runHaproxy(...args)
  cleanUps.push(() => args[0].ids.map((id) => peer.crash(id)))
  return peer
}

/** Three machines. With Aries, each has a front, a node, and the primary, the standby or the monitor of PostgreSQL. */
async function machines(init: SceneInit): Promise<Scene> {
  translateClients(ADDRESS)
  if (init.preset !== undefined) return cluster(init)
  const rig = await rigOf(init, { fronts: 3, virtualAddresses: [] })
  const peer = await startPeer(init, rig, ADDRESS, () => onInterface('eth0', ADDRESS))
  const events: Event[] = [
    { name: 'maintenance of a machine', begin: (id) => peer.kill(id).then(() => peer.start(id)) },
    powerCut(
      rig,
      (id) => peer.crash(id),
      (id) => peer.start(id),
    ),
  ]
  return { rig, address: ADDRESS, backends: ['upstream'], events }
}

function powerCut(
  rig: Rig,
  crash: (id: string) => void,
  boot: (id: string) => Promise<unknown>,
): Event {
  return {
    name: 'power cut',
    async begin(id) {
      const plugIn = unplug(rig, id, 'inner')
      crash(id)
      return () => {
        plugIn()
        return boot(id)
      }
    },
  }
}

async function cluster(init: SceneInit): Promise<Scene> {
  const { beside, cleanUps } = init
  const folder = mkdtempSync(join(tmpdir(), 'aries-availability-'))
  const installed = join(folder, 'aries')
  cleanUps.push(() => rmSync(folder, { recursive: true }))
  symlinkSync(beside ?? ROOT, installed)
  // Outside of both checkouts, so that `aries` means the release that runs.
  cpSync(join(ROOT, 'test/addresses/fixtures'), join(folder, 'code'), { recursive: true })
  const routes = [
    UPSTREAM,
    { path: '/task/*', task: join(folder, 'code/ticks.ts') },
    { path: '/worker/:key', worker: join(folder, 'code/tally.ts') },
    { path: '/relay/:key', worker: join(folder, 'code/relay.ts') },
  ]
  const rig = await rigOf(init, {
    fronts: 3,
    hasNodes: true,
    main: join(installed, 'src/cli/bin.js'),
    virtualAddresses: [ADDRESS],
    config: { routes, placement: { hysteresis: 10 } },
  })
  const store = new ManagedStore(rig)
  cleanUps.push(() => store.stop())
  await store.setUp()
  await store.machineOf('primary')
  rig.configure({ store: store.url })
  await rig.startAll()
  const boot = (id: string) => Promise.all([id, nodeBeside(id)].map((each) => rig.start(each)))
  const cut = powerCut(
    rig,
    (id) => {
      for (const each of [id, nodeBeside(id)]) rig.signalAll(each, 'SIGKILL')
      store.crash(id)
    },
    (id) => {
      store.boot(id)
      return boot(id)
    },
  )
  /** Puts a worker of each class on each node. */
  const prepare = async (): Promise<void> => {
    for (const node of KEYS) {
      for (const name of ['tally', 'relay']) await rig.aries(node, 'move', `${name}/${node}`, node)
    }
  }
  /** Also gives the address to the machine that has this role. */
  const prepareAt = (role: StoreRole) => async (): Promise<void> => {
    const machine = await store.machineOf(role)
    const others = rig.ids.filter((id) => id !== machine)
    for (const verb of ['drain', 'undrain']) {
      for (const id of others) await rig.succeed(id, verb, id)
    }
    await rig.holder(ADDRESS, (id) => id === machine)
    await prepare()
  }
  /** The holder goes last, so that the new release gets its clients. */
  const upgrade = (holder: string): Promise<void> => {
    rmSync(installed)
    symlinkSync(ROOT, installed)
    return rig.succeed(
      'f1',
      'restart',
      ...rig.nodes,
      ...rig.ids.filter((id) => id !== holder),
      holder,
    )
  }
  const maintain = async (id: string, other: string): Promise<void> => {
    const members = [id, nodeBeside(id)]
    for (const each of members) await rig.succeed(other, 'drain', each)
    await Promise.all(members.map((each) => rig.end(each, 'SIGTERM')))
    await boot(id)
  }
  const events: Event[] = [
    { name: beside ? 'rolling upgrade' : 'rolling restart', isPlanned: true, begin: upgrade },
    { name: 'maintenance of a machine', isPlanned: true, prepare, begin: maintain },
    ...(['monitor', 'standby', 'primary'] as const).map((role) => ({
      ...cut,
      name: `power cut, ${role}`,
      prepare: prepareAt(role),
    })),
    {
      name: 'cable pulled, primary',
      prepare: prepareAt('primary'),
      begin: (id) => unplug(rig, id, 'inner'),
    },
  ]
  return { rig, address: ADDRESS, backends: ['upstream', 'task', 'worker', 'relay'], events }
}

/** Two machines with two cards each: one for the clients, and one for the upstream and each other. */
async function cables(init: SceneInit): Promise<Scene> {
  const address = OUTER_ADDRESS
  const rig = await rigOf(init, { fronts: 2, virtualAddresses: [address] })
  init.cleanUps.push(addOuter(rig))
  translateClients(address)
  const placing = `${onInterface('eth1', address)}\ntrack_interface {\neth0\n}`
  await (init.preset ? rig.startAll() : startPeer(init, rig, address, () => placing))
  const events = (['outer', 'inner'] as const).flatMap((side): Event[] => [
    { name: `holder: ${side} cable pulled`, begin: (id) => unplug(rig, id, side) },
    { name: `holder: ${side} switch port drops all`, begin: (id) => silence(rig, id, side) },
  ])
  events.push(
    {
      name: 'holder: outer card receives nothing',
      begin: (id) => silence(rig, id, 'outer', ['to']),
    },
    { name: 'standby: inner cable pulled', begin: (_, id) => unplug(rig, id, 'inner') },
    { name: 'standby: outer switch port drops all', begin: (_, id) => silence(rig, id, 'outer') },
  )
  return { rig, address, backends: ['upstream'], events }
}

/** Like the tools of clouds, it tries again when it gets no connection. */
const COMMAND = `#!/bin/sh
if [ "$1" = release ]; then exec ip address flush to "$2"; fi
for try in 1 2 3 4; do
  status=$(curl -s --noproxy '*' -m 1 -w '%{http_code}' http://${SWITCH_ADDRESS}:${API_PORT}) && break
  sleep 5
done
[ "$status" = 204 ] && ip address replace "$2" dev eth0
`

/** Two machines, and an API that routes the address to the one that asks. */
async function commands(init: SceneInit): Promise<Scene> {
  const address = ROUTED_ADDRESS
  const rig = await rigOf(init, { fronts: 2, virtualAddresses: [{ address, command: ['./move'] }] })
  const command = join(rig.folder, 'move')
  writeFileSync(command, COMMAND, { mode: 0o755 })
  const routeTo = (host: string): void =>
    void execFileSync('ip', ['route', 'replace', address, 'via', host])
  let refusals = 0
  const api = createServer(({ socket }, response) => {
    const isRefused = refusals-- > 0
    if (!isRefused) routeTo(socket.remoteAddress!)
    response.writeHead(isRefused ? 503 : 204).end()
  }).listen(API_PORT, SWITCH_ADDRESS)
  init.cleanUps.push(() => api.close())
  const notify = (state: string, verb: string) => `notify_${state} "${command} ${verb} ${address}"`
  // keepalived needs an address of its own.
  const placing = [
    onInterface('eth0', ADDRESS),
    notify('master', 'take'),
    notify('backup', 'release'),
    notify('fault', 'release'),
  ]
  await (init.preset ? rig.startAll() : startPeer(init, rig, address, () => placing.join('\n')))
  /** What an operator does if the address stays dead. */
  const takeByHand = (): void => {
    for (const id of rig.machinesWith(ADDRESS)) {
      routeTo(rig.hostOf(id))
      rig.run(id, 'ip', 'address', 'replace', address, 'dev', 'eth0')
    }
  }
  const events: Event[] = [
    {
      name: "command: the standby's runs late",
      async begin(_, id) {
        const repair = silence(rig, id, 'inner')
        await sleep(5_000)
        repair()
        return takeByHand
      },
    },
    {
      name: 'command: fails once in a takeover',
      begin(id) {
        refusals = 1
        const repair = unplug(rig, id, 'inner')
        return () => {
          repair()
          takeByHand()
        }
      },
    },
  ]
  return { rig, address, backends: ['upstream'], events }
}

export const SCENES = { machines, cables, commands }

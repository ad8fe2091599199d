/** The machines of each part of the benchmark, and what happens to them. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  addOuter,
  OUTER_ADDRESS,
  type Repair,
  silence,
  translateClients,
  unplug,
} from '../../test/addresses/network.ts'
import { ADDRESS, PORTS, Rig, type RigInit } from '../../test/addresses/rig.ts'
import { SWITCH_ADDRESS } from '../../test/helpers/machines.ts'
import { onInterface, runHaproxy } from '../handover/systems.ts'

const ROUTED_ADDRESS = '203.0.113.7'
const API_PORT = 9200
const UPSTREAM = { path: '/upstream/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }

export interface Event {
  readonly name: string
  /** Returns the function that ends the failure. */
  begin(holder: string, standby: string): Repair | Promise<Repair>
}

export interface Scene {
  readonly rig: Rig
  readonly address: string
  readonly events: readonly Event[]
}

export interface SceneInit {
  /** That of gossip. Undefined: HAProxy with keepalived. */
  readonly preset: string | undefined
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
  return { rig, address, events }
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
  return { rig, address, events }
}

export const SCENES = { cables, commands }

/** Two machines that share an address: with Aries, and with HAProxy and keepalived. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ADDRESS, PORTS, Rig } from '../../test/addresses/rig.ts'
import { exitOf, signalTree } from '../../test/helpers/exit.ts'
import { leash } from '../../test/helpers/leash.ts'
import { SWITCH_ADDRESS } from '../../test/helpers/machines.ts'
import { until } from '../../test/helpers/until.ts'
import { progress } from '../report.ts'

export interface System {
  readonly rig: Rig
  /** The planned change: the address leaves the machine, which is then ready to take it again. */
  handOver(id: string): Promise<void>
  kill(id: string): Promise<void>
  start(id: string): Promise<void>
  stop(): Promise<void>
}

export async function startOrigin(): Promise<ChildProcess> {
  const child = spawn(process.execPath, [join(import.meta.dirname, 'origin-child.ts')])
  leash(child)
  await once(child.stdout, 'data')
  return child
}

export async function holderOf({ rig }: System): Promise<string> {
  await until('one machine has the address', () => rig.machinesWith(ADDRESS).length === 1)
  return rig.machinesWith(ADDRESS)[0]!
}

export async function startAries(
  preset: string,
  hasNode: boolean,
  passOn = false,
): Promise<System> {
  const rig = await Rig.create({
    heuristics: 'all',
    fronts: 2,
    hasNode,
    virtualAddresses: [ADDRESS],
    config: {
      gossip: { preset },
      host: { spare: false },
      front: { connectionsMax: 100_000, passOn },
      routes: [{ path: '/number/*', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }],
    },
  })
  await rig.startAll()
  return {
    rig,
    async handOver(id) {
      const [move] = await rig.handOver(id)
      if (move?.failure !== null) throw new Error(`the move has failed: ${move?.failure}`)
      if (passOn && move.finishedMs === undefined) throw new Error('nothing was passed on')
      progress(`the front reports a pause of ${move.pauseMs} ms`)
    },
    kill: async (id) => void (await rig.end(id, 'SIGKILL')),
    start: (id) => rig.start(id),
    stop: () => rig.stop(),
  }
}

const HAPROXY = `
global
  maxconn 9000
  nbthread 1
defaults
  mode http
  timeout connect 10s
  timeout client 10m
  timeout server 10m
  timeout tunnel 1h
listen front
  bind :${PORTS.http}
  server origin ${SWITCH_ADDRESS}:${PORTS.upstream}
`

/** Its defaults, and the script by which it gives up when HAProxy has gone. */
const keepalived = (priority: number, placing: string): string => `
global_defs {
  script_user root
}
vrrp_script haproxy {
  script "/bin/bash -c '</dev/tcp/127.0.0.1/${PORTS.http}'"
}
vrrp_instance front {
  state BACKUP
  nopreempt
  virtual_router_id 51
  priority ${priority}
  ${placing}
  track_script {
    haproxy
  }
}
`

/** The lines of keepalived that put an address on an interface. */
export function onInterface(name: string, address: string): string {
  return `interface ${name}\nvirtual_ipaddress {\n${address}\n}`
}

export async function startHaproxy(): Promise<System> {
  const rig = await Rig.create({ heuristics: 'all', fronts: 2, virtualAddresses: [] })
  return runHaproxy(rig, ADDRESS, () => onInterface('eth0', ADDRESS))
}

/** `placing`: the lines of keepalived that say how that machine gets the address. */
export async function runHaproxy(
  rig: Rig,
  address: string,
  placing: (id: string) => string,
): Promise<System & { crash(id: string): void }> {
  const running = new Map<string, { proxies: ChildProcess[]; keepalived: ChildProcess }>()
  const run = (id: string, ...command: string[]): ChildProcess => {
    const [program, ...args] = [...rig.machines.on(rig.indexOf(id)), ...command]
    const child = spawn(program!, args, { cwd: rig.folder, stdio: 'ignore' })
    leash(child)
    return child
  }
  const file = (name: string, text = ''): string => {
    if (text !== '') writeFileSync(join(rig.folder, name), text)
    return join(rig.folder, name)
  }
  const end = async (children: ChildProcess[], signal: NodeJS.Signals): Promise<void> => {
    for (const child of children) child.kill(signal)
    await Promise.all(children.map(exitOf))
  }
  const stop = async (id: string): Promise<void> => {
    const { proxies, keepalived: vrrp } = running.get(id)!
    // It tells the other one, which takes over after less than a second.
    await end([vrrp], 'SIGTERM')
    await until('the address has gone', () => !rig.machinesWith(address).includes(id))
    await end(proxies, 'SIGTERM')
  }
  const start = async (id: string): Promise<void> => {
    // Two, as a front of Aries has two shards.
    const proxies = [1, 2].map(() => run(id, 'haproxy', '-db', '-f', file('haproxy.cfg', HAPROXY)))
    const config = file(`${id}.conf`, keepalived(100 + rig.indexOf(id), placing(id)))
    const pids = ['-p', file(`${id}.pid`), '-r', file(`${id}-vrrp.pid`)]
    running.set(id, { proxies, keepalived: run(id, 'keepalived', '-nP', '-f', config, ...pids) })
    await until('HAProxy', async () => (await fetch(`http://${rig.hostOf(id)}:${PORTS.http}`)).ok)
  }
  for (const id of rig.ids) await start(id)
  return {
    rig,
    handOver: (id) => stop(id).then(() => start(id)),
    kill: (id) => end(running.get(id)!.proxies, 'SIGKILL'),
    crash(id) {
      const { proxies, keepalived: vrrp } = running.get(id)!
      for (const { pid } of [vrrp, ...proxies]) signalTree(pid!, 'SIGKILL')
      rig.run(id, 'ip', 'address', 'flush', 'to', address)
      for (const name of [id, `${id}-vrrp`]) rmSync(file(`${name}.pid`), { force: true })
    },
    start: (id) => stop(id).then(() => start(id)),
    async stop() {
      await Promise.all(rig.ids.map(stop))
      await rig.stop()
    },
  }
}

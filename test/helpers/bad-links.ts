/** Cables of `Machines` that work, but badly. Each function takes the number of a machine, and resolves with the repair. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { exitOf } from './exit.ts'
import { leash } from './leash.ts'

export type Repair = () => Promise<void>

/** A link that comes and goes is up for so long. */
const FLAP_UP_MS = 5_000
const SMALL_PACKET_BYTES_MAX = 1_400

function ip(...lines: string[]): void {
  for (const line of lines) execFileSync('ip', line.split(' '))
}

/** At the switch, so that the sender's kernel takes the packets for sent. Needs nftables. */
async function drop(machine: number, match: string): Promise<Repair> {
  const table = `bridge bad${machine}`
  const chains = Object.entries({ prerouting: 'iifname', postrouting: 'oifname' }).map(
    ([hook, port]) =>
      `chain ${hook} { type filter hook ${hook} priority 0; ${port} cable${machine} ${match} drop; };`,
  )
  execFileSync('nft', [`table ${table} { ${chains.join(' ')} }`])
  return async () => void execFileSync('nft', [`delete table ${table}`])
}

/** In each direction. */
export function losePackets(machine: number, percent: number): Promise<Repair> {
  return drop(machine, `numgen random mod 100 < ${percent}`)
}

/** No ICMP message tells the sender. */
export function dropLargePackets(machine: number): Promise<Repair> {
  return drop(machine, `meta length > ${SMALL_PACKET_BYTES_MAX}`)
}

/** Nothing that the machine sends gets to the address. */
export function cutPath(machine: number, address: string): Promise<Repair> {
  return drop(machine, `ip daddr ${address}`)
}

export function dropPings(machine: number): Promise<Repair> {
  return drop(machine, 'ip protocol icmp')
}

/** In each direction. Needs `/dev/net/tun`. */
export async function delayPackets(machine: number, delayMs: number): Promise<Repair> {
  const [cable, near, far, joint] = ['cable', 'near', 'far', 'joint'].map((name) => name + machine)
  const program = join(import.meta.dirname, 'slow-cable.ts')
  const relay = spawn(process.execPath, [program, near!, far!, String(delayMs)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  leash(relay)
  await Promise.race([once(relay.stdout, 'data'), exitOf(relay)])
  const [{ address }] = JSON.parse(
    String(execFileSync('ip', ['-j', 'link', 'show', 'switch'])),
  ) as [{ address: string }]
  ip(
    // A bridge without a hardware address of its own takes the lowest one of its ports, which change now.
    `link set switch address ${address}`,
    `link add name ${joint} up type bridge`,
    `link set ${near} master ${joint} up`,
    `link set ${far} master switch up`,
    `link set ${cable} master ${joint}`,
  )
  return async () => {
    ip(`link set ${cable} master switch`, `link delete ${joint}`)
    relay.kill('SIGKILL')
    await exitOf(relay)
  }
}

/** The card has no carrier for `downMs`, again and again. */
export async function flapLink(machine: number, downMs: number): Promise<Repair> {
  let timer: NodeJS.Timeout
  const set = (isUp: boolean): void => {
    ip(`link set cable${machine} ${isUp ? 'up' : 'down'}`)
    timer = setTimeout(() => set(!isUp), isUp ? FLAP_UP_MS : downMs)
  }
  set(false)
  return async () => {
    clearTimeout(timer)
    ip(`link set cable${machine} up`)
  }
}

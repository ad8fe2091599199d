/** What real networks have besides one switch. All but `addOuter` and `unplug` need nftables. */
import { execFileSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { SWITCH_ADDRESS } from '../helpers/machines.ts'
import type { Rig } from './rig.ts'

/** In the network of `addOuter`. */
export const OUTER_ADDRESS = '10.76.0.100'
export const OUTER_ADDRESS6 = 'fd76::100'

/** `inner`: the network of the members and upstreams. */
export type Side = 'inner' | 'outer'
export type Repair = () => void

function ip(line: string): void {
  execFileSync('ip', line.split(' '))
}

function cableOf(rig: Rig, id: string, side: Side): string {
  return `${side === 'inner' ? 'cable' : 'outer'}${rig.indexOf(id)}`
}

/** Gives each machine a second card, `eth1`, on a switch for clients. */
export function addOuter(rig: Rig): Repair {
  ip('link add name outer address 02:76:00:00:00:fe up type bridge')
  ip('address add 10.76.0.254/24 dev outer')
  ip('address add fd76::fe/64 dev outer nodad')
  for (const [i, id] of rig.ids.entries()) {
    ip(`link add name outer${i} type veth peer name eth1 netns ${rig.machines.pidOf(i)}`)
    ip(`link set outer${i} master outer up`)
    rig.run(id, 'ip', 'address', 'add', `10.76.0.${i + 1}/24`, 'dev', 'eth1')
    rig.run(id, 'ip', 'address', 'add', `fd76::${i + 1}/64`, 'dev', 'eth1', 'nodad')
    rig.run(id, 'ip', 'link', 'set', 'eth1', 'up')
  }
  return () => {
    for (const suffix of [...rig.ids.keys(), '']) ip(`link delete outer${suffix}`)
  }
}

/** The clients of the address get other ports on their way, so only packets that the NAT accepts reach them. */
export function translateClients(address: string): void {
  // With the module br_netfilter, the switch would also translate what one front passes to another.
  for (const tables of ['iptables', 'ip6tables']) {
    const setting = `/proc/sys/net/bridge/bridge-nf-call-${tables}`
    if (existsSync(setting)) writeFileSync(setting, '0')
  }
  const family = address.includes(':') ? 'ip6' : 'ip'
  const rule = `${family} daddr ${address} meta l4proto tcp masquerade to :20000-29999`
  execFileSync('nft', [
    `table ${family} router { chain out { type nat hook postrouting priority 100; ${rule}; }; }`,
  ])
}

/** Gives each machine a stateful firewall, which accepts no connection in the middle. */
export function addFirewalls(rig: Rig): void {
  const rules =
    'meta l4proto tcp ct state invalid drop; ct state new tcp flags & (syn | ack) != syn drop'
  for (const id of rig.ids) {
    rig.run(
      id,
      'nft',
      `table inet host { chain in { type filter hook input priority 0; ${rules}; }; }`,
    )
  }
}

/** The switch drops what the front sends from an address that is neither its own nor one of `allowed`. */
export function checkSources(rig: Rig, id: string, allowed: readonly string[]): Repair {
  const rule = `iifname ${cableOf(rig, id, 'inner')} ip saddr != { ${[rig.hostOf(id), ...allowed]} } drop`
  execFileSync('nft', [
    `table bridge guard { chain in { type filter hook prerouting priority 0; ${rule}; }; }`,
  ])
  return () => void execFileSync('nft', ['delete table bridge guard'])
}

/**
 * Adds a machine for clients, with the switch as its router. `on`: what to put before its commands. After `narrow`, the
 * router refuses large packets to it, and says so by ICMP.
 */
export async function addNarrowPath(rig: Rig): Promise<{ on: string[]; narrow(): void }> {
  const i = await rig.machines.add()
  const on = rig.machines.on(i)
  const far = (line: string) => execFileSync(on[0]!, [...on.slice(1), 'ip', ...line.split(' ')])
  ip(`link set cable${i} nomaster`)
  ip(`address add 10.75.0.254/24 dev cable${i}`)
  ip(`address add fd75::fe/64 dev cable${i} nodad`)
  far('address flush dev eth0 scope global')
  far('address add 10.75.0.1/24 dev eth0')
  far('address add fd75::1/64 dev eth0 nodad')
  for (const gateway of ['10.75.0.254', 'fd75::fe']) far(`route add default via ${gateway}`)
  for (const path of ['ipv4/ip_forward', 'ipv6/conf/all/forwarding'])
    writeFileSync(`/proc/sys/net/${path}`, '1')
  for (const id of rig.ids) {
    rig.run(id, 'ip', 'route', 'add', '10.75.0.0/24', 'via', SWITCH_ADDRESS)
    rig.run(id, 'ip', 'route', 'add', 'fd75::/64', 'via', 'fd77::fe')
  }
  return {
    on,
    narrow() {
      for (const net of ['10.75.0.1/32', 'fd75::1/128'])
        ip(`route add ${net} dev cable${i} mtu lock 1280`)
    },
  }
}

/** The card loses its carrier. */
export function unplug(rig: Rig, id: string, side: Side): Repair {
  ip(`link set ${cableOf(rig, id, side)} down`)
  return () => ip(`link set ${cableOf(rig, id, side)} up`)
}

/** The switch drops what the card sends, or is sent, or both. The card keeps its carrier. */
export function silence(
  rig: Rig,
  id: string,
  side: Side,
  ways: readonly ('from' | 'to')[] = ['from', 'to'],
): Repair {
  const cable = cableOf(rig, id, side)
  const chains = ways.map((way) => {
    const [hook, name] = way === 'from' ? ['prerouting', 'iifname'] : ['postrouting', 'oifname']
    return `chain ${hook} { type filter hook ${hook} priority 0; ${name} ${cable} drop; };`
  })
  execFileSync('nft', [`table bridge ${cable} { ${chains.join(' ')} }`])
  return () => void execFileSync('nft', [`delete table bridge ${cable}`])
}

/** Makes the outer switch a private VLAN: it passes nothing between the fronts. */
export function isolateOuter(rig: Rig): Repair {
  const set = (how: string): void => {
    for (const id of rig.ids)
      ip(`link set ${cableOf(rig, id, 'outer')} type bridge_slave isolated ${how}`)
  }
  set('on')
  return () => set('off')
}

/** What real networks have besides one switch. All but `addOuter` and `unplug` need nftables. */
import { execFileSync } from 'node:child_process'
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

/** The clients of the IPv4 address get other ports on their way, so only packets that the NAT accepts reach them. */
export function translateClients(address: string): void {
  const rule = `ip daddr ${address} meta l4proto tcp masquerade to :20000-29999`
  execFileSync('nft', [
    `table ip router { chain out { type nat hook postrouting priority 100; ${rule}; }; }`,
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

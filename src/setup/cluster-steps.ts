/** The steps that only a cluster of several machines has, except those of its store. */
import { formatAddress } from '../base/address.ts'
import type { ClusterMap, FrontEntry, NodeEntry } from '../config/schema.ts'
import { portsOf } from '../config/text/places.ts'
import { addressPortOf } from '../config/virtual-addresses.ts'
import type { Store } from './cluster-facts.ts'
import { membersOf } from './cluster-project.ts'
import { KEY_FILE, MARK } from './facts.ts'
import { PORTS } from './links.ts'
import { PUT, type Step } from './steps.ts'
import { AWAIT, STORE_PORT } from './store-steps.ts'

const NODE = '/usr/lib/aries/libexec/node'

/** The variables and private keys in /etc/aries come along. The cluster key is last, because it shows that the step has ended. */
export const copyKeyStep = (source: string): Step => ({
  name: 'key',
  title: `copy the cluster key and the files of /etc/aries from ${source}`,
  script: `read -r key; read -r files
echo "$files" | base64 -d | tar -C /etc/aries -xp; sync -f /etc
ln -sfn ${KEY_FILE} /etc/aries/aries.key
echo "$key" | base64 -d | runuser -u aries -- sh -ec 'umask 027; cat > "$1.new"; sync "$1.new"; mv "$1.new" "$1"; sync /var/lib/aries' sh ${KEY_FILE}`,
  args: [],
  from: {
    machine: source,
    script: `runuser -u aries -- base64 -w 0 ${KEY_FILE}; echo
tar -C /etc/aries -c --exclude ./set-up --exclude ./aries.key --exclude './store.password*' --exclude ./aries.yaml --exclude ./cluster.yaml . | base64 -w 0; echo`,
  },
})

export function closedPortsOf(
  map: ClusterMap,
  host: string,
  { monitor, servers = [] }: Store,
): number[] {
  const ofMembers = membersOf(map)
    .filter((member) => member.host === host)
    .flatMap((member) => {
      if (!('data' in member)) return [member.gossip, member.admin, addressPortOf(member)]
      const [first, last] = portsOf(member.ports) ?? [1, 0]
      return [
        member.gossip,
        member.admin,
        member.data,
        ...Array.from({ length: last - first + 1 }, (_, i) => first + i),
      ]
    })
  return [...new Set(ofMembers), ...([monitor, ...servers].includes(host) ? [STORE_PORT] : [])]
}

/** They only drop packets, so they open nothing that the user's rules close. */
export function firewallOf(map: ClusterMap, host: string, store: Store): string {
  const { monitor, servers = [] } = store
  const set = (items: readonly unknown[]): string => `{ ${[...new Set(items)].join(', ')} }`
  const table = 'inet aries_members'
  const toServers = `add rule ${table} out ip daddr ${set(servers)} tcp dport ${STORE_PORT} tcp flags & (syn | ack) == syn`
  return [
    `add table ${table} { flags owner; }`,
    `add chain ${table} in { type filter hook input priority filter; }`,
    `add rule ${table} in iif lo accept`,
    `add rule ${table} in ip saddr ${set(membersOf(map).map((member) => member.host))} accept`,
    `add rule ${table} in meta l4proto { tcp, udp } th dport ${set(closedPortsOf(map, host, store))} drop`,
    // pg_auto_failover 2.1 and 2.2 let the monitor's machine log in with a public password. Only users who know a better one may connect.
    ...(host === monitor
      ? [
          `add chain ${table} out { type filter hook postrouting priority filter; }`,
          `${toServers} meta skuid { root, postgres, aries } accept`,
          `${toServers} drop`,
        ]
      : []),
    '',
  ].join('\n')
}

/** The table belongs to the running `nft`, so a reload of the user's firewall leaves it alone. */
const FIREWALL_UNIT = `# Written by \`aries setup\`.
[Unit]
Description=Closes the ports of Aries' members and store to other machines
Before=aries-postgres.service

[Service]
Environment=HOME=/dev/null
ExecStart=/bin/sh -c '{ cat ${MARK}/firewall.nft; exec sleep infinity; } | { nft --interactive >/dev/null; kill $$$$; }'
Restart=always

[Install]
WantedBy=multi-user.target
`

export const firewallStep = (rules: string): Step => ({
  name: 'firewall',
  title: 'close the ports of the members and the store to strangers',
  script: `${PUT}; ${AWAIT}; rm -f ${MARK}/firewall
put ${MARK}/firewall.nft "$1"; put /etc/systemd/system/aries-members.service "$2"
systemctl daemon-reload; systemctl enable --quiet aries-members; systemctl restart aries-members
is_closed() { [ "$(nft list table inet aries_members | grep -c ' drop$')" = "$(grep -c ' drop$' ${MARK}/firewall.nft)" ]; }
await aries-members is_closed
put ${MARK}/firewall "$1"`,
  args: [rules, FIREWALL_UNIT],
})

/** A new member counts as started before it has fetched the release. */
export const serveStep = (members: readonly (NodeEntry | FrontEntry)[]): Step => ({
  name: 'serve',
  title: `wait for ${members.map(({ id }) => id).join(' and ')} to serve`,
  script: `${AWAIT}
while [ $# -gt 0 ]; do
  await "aries-*@$1.service" ${NODE} -e 'fetch(process.argv[1]).then(({ ok }) => process.exit(ok ? 0 : 1))' "$2"; shift 2
done`,
  args: members.flatMap(({ id, host, admin }) => [
    id,
    `http://${formatAddress(host, admin)}/readyz`,
  ]),
})

/**
 * The kernel refuses a connection with a reset whose number is 0. A client that does not get it tries again. No handshake
 * may succeed either, because a listener that closes resets the connections in its queue.
 */
const KEEP_WAITING = `add table inet aries_restart { flags owner; }
add chain inet aries_restart out { type filter hook output priority filter; }
add rule inet aries_restart out oif != lo tcp flags & rst == rst tcp sequence 0 drop
add rule inet aries_restart out oif != lo tcp sport != ${PORTS.first}-${PORTS.last} tcp flags & (syn | ack) == syn | ack meta skuid aries drop`

/** A process cannot gain capabilities, so a front that runs has to stop. New clients wait meanwhile, so a second signal ends its long responses. */
export const capabilitiesStep = (): Step => ({
  name: 'capabilities',
  title: 'let the front hold virtual IPs',
  script: `${PUT}; ${AWAIT}; mkdir -p /etc/systemd/system/aries-front@.service.d
put /etc/systemd/system/aries-front@.service.d/set-up.conf '[Service]
AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
RestrictAddressFamilies=AF_PACKET'
systemctl daemon-reload
is_holding() { nft list chain inet aries_restart out | grep skuid; }
restart() {
  systemctl try-restart 'aries-front@*' & job=$!; sleep 2
  for unit in $(systemctl list-units --plain --no-legend --state deactivating 'aries-front@*' | cut -d ' ' -f 1); do systemctl kill --kill-who main "$unit" || true; done
  wait $job; put ${MARK}/capabilities ''
}
[ -n "$(systemctl list-units --no-legend --state active 'aries-front@*')" ] || { put ${MARK}/capabilities ''; exit; }
{ echo "$1"; await nftables is_holding; sleep 0.3; restart >&2; } | HOME=/dev/null nft --interactive >/dev/null
[ -e ${MARK}/capabilities ]`,
  args: [KEEP_WAITING],
})

/** Only the holder has something to do. It asks from the outside, once it has given the address away. */
export const moveAddressStep = (
  front: string,
  addresses: readonly string[],
  port: number,
): Step => ({
  name: 'virtual-ip',
  title: `test that ${addresses.join(' and ')} can leave this machine`,
  script: `${PUT}; ${AWAIT}; front=$1; port=$2; shift 2
answers() { ${NODE} -e 'net.connect(process.argv[2], process.argv[1], process.exit); setTimeout(process.exit, 2000, 1)' "$1" "$port"; }
is_here() { hostname -I | tr ' ' '\\n' | grep -qxF "$1"; }
is_elsewhere() { ! is_here "$1" && answers "$1"; }
trap '[ $? = 0 ] || echo "the network may not let machines announce addresses: docs/reference/high-availability.md" >&2' EXIT
for address; do
  await "aries-front@$front" answers "$address"
  is_here "$address" || continue
  ( trap 'aries undrain "$front" >/dev/null' EXIT; aries drain "$front" >/dev/null; await "aries-front@$front" is_elsewhere "$address" )
done
put ${MARK}/moved "$*"`,
  args: [front, String(port), ...addresses],
})

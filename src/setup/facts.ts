/** What set-up knows of a machine: a script that only reads, and the meaning of its output. */
import { addressIn, plainAddress } from '../base/address.ts'
import { parseJson } from '../base/json.ts'
import { BUILD_QUERY, type Build, parseBuild } from '../packaging/build.ts'

import { SHARED_SCRIPT, type Shared, sharedOf } from './cluster-facts.ts'

/** Marks a machine as one of set-up. `cluster` has the name, and `UNIT.json` the build that each member runs. */
export const MARK = '/etc/aries/set-up'
/** It belongs to the service, which rewrites it in a rotation. */
export const KEY_FILE = '/var/lib/aries/aries.key'

export interface Facts {
  /** `ID` and `VERSION_ID` of os-release, as in `debian 12`. */
  readonly system: string
  /** As dpkg or the kernel names it. */
  readonly arch: string
  readonly hasSystemd: boolean
  readonly hasIpv6: boolean
  /** How far its clock is ahead of this computer's, at least. Negative: behind. */
  readonly clockAheadMs: number
  /** With swap. */
  readonly memoryBytes: number
  readonly disks: readonly { readonly folder: string; readonly freeBytes: number }[]
  readonly addresses: readonly string[]
  readonly sockets: readonly Socket[]
  /** Undefined: set-up has not begun there. */
  readonly cluster: string | undefined
  /** Files that an Aries has, however it was installed. */
  readonly traces: readonly string[]
  readonly installed: Build | undefined
  readonly hasKey: boolean
  /** A member has run there. */
  readonly hasData: boolean
  readonly hasRelease: boolean
  readonly acceptsPushes: boolean
  /** The time of the backup that it has got, or the state of a restore that was cut off. */
  readonly restored: string | undefined
  /** The text of its cluster file. */
  readonly map: string
  readonly units: readonly Unit[]
  readonly shared: Shared
}

export interface Socket {
  readonly transport: string
  readonly host: string
  readonly port: number
  readonly pid: string
  readonly unit: string
  readonly program: string
}

export interface Unit {
  /** As in `aries-node@n1`. */
  readonly name: string
  readonly isActive: boolean
  readonly isEnabled: boolean
  readonly build: Build | undefined
}

/** It uses only programs that every Debian has. A bare one may lack `ss` and `ip`. */
export const FACTS_SCRIPT = String.raw`set +e
exec 2>/dev/null
echo "system $(. /etc/os-release && echo "$ID $VERSION_ID" || uname -s)"
echo "arch $(dpkg --print-architecture || uname -m)"
[ -d /run/systemd/system ] && echo systemd
[ -e /proc/net/if_inet6 ] && echo ipv6
for folder in /usr /var; do echo "disk $folder $(df -Pk $folder | awk 'NR == 2 { print $4 }')"; done
awk '/^(Mem|Swap)Total:/ { kib += $2 } END { printf "memory %.0f\n", kib }' /proc/meminfo
echo "addresses $(hostname -I)"
owners=$(find /proc/[0-9]*/fd -lname 'socket:*' -printf '%l %h\n')
for transport in tcp udp; do
  cat /proc/net/$transport /proc/net/$transport"6" | awk '$4 == "0A" || $4 == "07" && $10 { print $2, $10 }' |
    while read -r address inode; do
      pid=$(echo "$owners" | grep -m 1 -F "[$inode]" | cut -d / -f 3)
      unit=$(grep -m 1 -E '^0::/.|name=systemd' "/proc/$pid/cgroup" | sed 's|.*/||')
      echo "socket $transport $address $pid $unit $(cat "/proc/$pid/comm")"
    done
done
[ -s ${MARK}/cluster ] && echo "cluster $(cat ${MARK}/cluster)"
for file in /etc/aries/*.yaml /etc/systemd/system/aries*.service /var/lib/aries/*; do
  [ -e "$file" ] && echo "trace $file"
done
echo "installed $(${BUILD_QUERY})"
[ -s ${KEY_FILE} ] && echo key
[ -d /var/lib/aries/releases ] && echo data
ls /var/lib/aries/releases/*.current >/dev/null && echo release
grep -q '^releases:' /etc/aries/aries.yaml && echo pushes
[ -s ${MARK}/restored ] && echo "restored $(cat ${MARK}/restored)"
echo "map $(base64 -w 0 /etc/aries/cluster.yaml)"
for file in ${MARK}/aries-*.json; do
  unit=$(basename "$file" .json)
  [ -e "$file" ] && echo "unit $unit $(cat "$file") $(systemctl is-active "$unit") $(systemctl is-enabled "$unit")"
done
[ -e /var/lib/postgresql/aries ] && echo postgres-data
cd ${MARK} && { ${SHARED_SCRIPT}; }
echo "now $(date +%s)"`

/** The script ran between `askedMs` and `answeredMs` on this computer's clock. */
export function parseFacts(output: string, askedMs: number, answeredMs: number): Facts {
  const lines = output.split('\n').map((line) => line.trimEnd().split(' '))
  const all = (name: string): string[][] =>
    lines.filter(([first]) => first === name).map((words) => words.slice(1))
  const one = (name: string): string | undefined => all(name)[0]?.join(' ')
  const has = (name: string): boolean => one(name) !== undefined
  const nowMs = Number(one('now')) * 1_000
  return {
    system: one('system') ?? '',
    arch: one('arch') ?? '',
    hasSystemd: has('systemd'),
    hasIpv6: has('ipv6'),
    clockAheadMs: Math.max(0, nowMs - answeredMs) + Math.min(0, nowMs - askedMs),
    memoryBytes: Number(one('memory') ?? Infinity) * 1024,
    disks: all('disk').map(([folder, kib]) => ({ folder: folder!, freeBytes: Number(kib) * 1024 })),
    addresses: all('addresses').flat(),
    sockets: all('socket').map(socketOf),
    cluster: one('cluster'),
    traces: all('trace').map((words) => words.join(' ')),
    installed: parseBuild(one('installed') ?? ''),
    hasKey: has('key'),
    hasData: has('data'),
    hasRelease: has('release'),
    acceptsPushes: has('pushes'),
    restored: one('restored'),
    map: Buffer.from(one('map') ?? '', 'base64').toString(),
    units: all('unit').map(([name, build = '', active, enabled]) => ({
      name: name!,
      isActive: active === 'active' || active === 'reloading',
      isEnabled: enabled === 'enabled',
      build: parseJson(build) as Build | undefined,
    })),
    shared: sharedOf(one),
  }
}

/** The kernel writes an address as words of 32 bits, which are little-endian on x64 and arm64. */
function socketOf([transport, address, pid = '', unit = '', ...program]: string[]): Socket {
  const [host, port] = address!.split(':')
  return {
    transport: transport!,
    host: plainAddress(addressIn(Buffer.from(host!, 'hex').swap32())),
    port: Number.parseInt(port!, 16),
    pid,
    unit,
    program: program.join(' '),
  }
}

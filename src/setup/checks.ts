/** Why a machine cannot be set up, and what its owner should know. Each text says what to do. */
import { isWildcard, plainHost } from '../base/address.ts'
import type { Listen } from '../config/listens.ts'
import { type Build, compareBuilds } from '../packaging/build.ts'
import { INSTALL_BYTES } from '../packaging/install.ts'
import type { Architecture } from '../packaging/runtime.ts'
import { type Facts, KEY_FILE } from './facts.ts'

const SYSTEMS = ['debian 12', 'debian 13', 'ubuntu 24.04']
export const ARCHITECTURES: Readonly<Record<string, Architecture>> = {
  amd64: 'x64',
  arm64: 'arm64',
}
/** Those on which `npm run test:setup` has passed. docs/reference/setup.md lists them, too. */
const TESTED = ['debian 12 amd64', 'debian 13 amd64']

/** Beyond it, apt may refuse its lists, and a new certificate seems not to be valid yet. */
const CLOCK_REFUSED_MS = 300_000
const CLOCK_WARNED_MS = 10_000
/** Aries and a small program take 420 MiB. A machine of 1 GB has about 950. */
const MEMORY_WARNED_BYTES = 800 * 2 ** 20
const OWN_UNIT = /^aries-(front@|node@|postgres\.)/

export type Port = Pick<Listen, 'transport' | 'host' | 'port' | 'purpose'>

/** On such a machine, the other facts mean nothing. */
export function systemRefusal({ system, arch, hasSystemd }: Facts): string | undefined {
  const needed = 'set-up needs Debian 12 or 13, or Ubuntu 24.04, on x64 or arm64, with systemd'
  const todo =
    'install one of these, or set the machine up by hand (docs/reference/manual-setup.md)'
  if (!SYSTEMS.includes(system) || !(arch in ARCHITECTURES))
    return `it has ${system} on ${arch}, but ${needed}; ${todo}`
  return hasSystemd ? undefined : `it does not run systemd, but ${needed}; ${todo}`
}

/** `isNamed`: the files of the project name the machine. Two projects may have the same name for their clusters. */
export function ownerRefusal(facts: Facts, cluster: string, isNamed: boolean): string | undefined {
  if (facts.cluster === undefined) {
    if (facts.traces.length === 0) return undefined
    return `it has an Aries that was set up by hand (${facts.traces[0]}); go on by hand (docs/reference/manual-setup.md), or name a bare machine`
  }
  if (facts.cluster !== cluster)
    return `it belongs to the cluster ${facts.cluster}, and this project is ${cluster}; name a bare machine, or run set-up in that project`
  if (!isNamed)
    return `it already has a cluster ${cluster}, but this project names no machine; name a bare machine, or, if that cluster is this project's, get the files that set-up has changed from your repository`
  if (facts.hasData && !facts.hasKey)
    return `its cluster key is gone, and a new key would not open what the cluster has encrypted; put ${KEY_FILE} back, or restore a backup onto a bare machine`
  return undefined
}

export function portRefusals({ sockets }: Facts, ports: readonly Port[]): string[] {
  return ports.flatMap(({ transport, host, port, purpose }) => {
    const taker = sockets.find(
      (each) =>
        each.transport === transport &&
        each.port === port &&
        !OWN_UNIT.test(each.unit) &&
        (isWildcard(host) || isWildcard(each.host) || plainHost(host) === each.host),
    )
    if (taker === undefined) return []
    const { program, pid, unit } = taker
    // Another unit may only have started the program, as those of sshd, cron and Docker do.
    const isOwn = unit === `${program}.service`
    const below = isOwn || !unit.endsWith('.service') ? '' : `, below ${unit}`
    const who = pid ? `${program} (process ${pid}${below})` : 'another program'
    const how = isOwn ? `with \`systemctl disable --now ${unit}\`` : 'for good'
    return `${who} has ${transport.toUpperCase()} port ${port}; stop it ${how}, or write another port for the ${purpose} into the project's files`
  })
}

const mib = (bytes: number): string => `${Math.floor(bytes / 2 ** 20)} MiB`

export function diskRefusals({ disks }: Facts): string[] {
  const full = disks.find(({ freeBytes }) => freeBytes < INSTALL_BYTES)
  if (full === undefined) return []
  return [
    `${full.folder} has ${mib(full.freeBytes)} free, and the installation needs ${mib(INSTALL_BYTES)}; delete files, as with \`apt-get clean\` and \`journalctl --vacuum-size=100M\`, or enlarge the disk`,
  ]
}

function clockFindings({ clockAheadMs }: Facts, limitMs: number): string[] {
  if (Math.abs(clockAheadMs) <= limitMs) return []
  const difference = `${Math.round(Math.abs(clockAheadMs) / 1_000)} s ${clockAheadMs > 0 ? 'ahead of' : 'behind'}`
  return [
    `its clock is ${difference} this computer's; correct the one that is wrong, on the machine with \`timedatectl set-ntp true\``,
  ]
}

export const clockRefusals = (facts: Facts): string[] => clockFindings(facts, CLOCK_REFUSED_MS)

/** Members may still run the build from before a run that was cut off, so all builds of the machine count. */
export function versionRefusals(facts: Facts, own: Build, mayGoBack: boolean): string[] {
  const builds = [facts.installed, ...facts.units.map(({ build }) => build)]
  for (const build of builds.filter((each) => each !== undefined)) {
    const relation = compareBuilds(own, build)
    const both = `it has Aries ${buildName(build)}, and this is ${buildName(own)}`
    if (isBack(own, build) && !mayGoBack)
      return [
        `${both}, which is older; update the Aries on this computer, or go back with --downgrade`,
      ]
    if (relation === 'distant release')
      return [
        `${both}; set-up goes one release at a time, so first run it with each release in between`,
      ]
  }
  return []
}

function isBack(own: Build, other: Build): boolean {
  const relation = compareBuilds(own, other)
  if (relation !== 'distant release')
    return ['earlier build', 'previous release'].includes(relation)
  return own.version.localeCompare(other.version, 'en', { numeric: true }) < 0
}

export const buildName = ({ version, hash }: Build): string =>
  hash ? `${version} (${hash.slice(0, 8)})` : version

export function machineWarnings(facts: Facts): string[] {
  const { system, arch, memoryBytes } = facts
  const small = `it has ${mib(memoryBytes)} of memory and swap, which may run out in a push or a backup; add 1 GB of swap, or choose a larger machine`
  const untested = `set-up has not been run on ${system} on ${arch} before; docs/reference/setup.md lists the systems that were tested`
  return [
    ...(TESTED.includes(`${system} ${arch}`) ? [] : [untested]),
    ...(memoryBytes < MEMORY_WARNED_BYTES ? [small] : []),
    ...clockFindings(facts, CLOCK_WARNED_MS),
  ]
}

/** `found`: its addresses in DNS. `own`: those of the machines. `wanted`: those for its records. */
export function domainWarnings(
  domain: string,
  found: readonly string[],
  own: readonly string[],
  wanted: readonly string[],
): string[] {
  const others = found.filter((address) => !own.includes(address))
  if (found.length > 0 && others.length === 0) return []
  const state = found.length === 0 ? 'has no address in DNS' : `points to ${others.join(' and ')}`
  return [
    `${domain} ${state}; it gets its certificate soon after all its A and AAAA records lead to ${wanted.join(', ')}`,
  ]
}

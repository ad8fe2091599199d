/** The edits of a project's files that add machines, or go back to one. It does no I/O. */
import { isLoopback } from '../base/address.ts'
import type { ClusterMap } from '../config/schema.ts'
import { formatFile } from '../config/text/problems.ts'
import type { Change } from './cluster-facts.ts'
import {
  destinationsOf,
  destinationText,
  mapOf,
  type Project,
  type ProjectFile,
  settingsOf,
} from './project.ts'
import { YamlText } from './yaml-edits.ts'

export const NODE_PORTS = '7400-7499'

export const membersOf = ({ nodes, fronts }: ClusterMap) => [...nodes, ...fronts]

export const virtualIpsOf = ({ virtualAddresses = [] }: ClusterMap): string[] =>
  virtualAddresses.map((each) => (typeof each === 'string' ? each : each.address))

function edit(file: ProjectFile, change: (yaml: YamlText) => void): ProjectFile {
  const yaml = new YamlText(formatFile(file.file), file.text)
  change(yaml)
  return { ...file, text: yaml.text }
}

function editMap(file: ProjectFile, change: (yaml: YamlText, map: ClusterMap) => void) {
  const map = mapOf(file)
  return edit(file, (yaml) => {
    change(yaml, map)
    if (yaml.text !== file.text) yaml.replace(['epoch'], String(map.epoch + 1))
  })
}

/** Members at loopback move to the first of `hosts`. Each further host gets a node and a front. */
export function withMachines(
  { config, map }: Project,
  destinations: readonly string[],
  hosts: readonly string[],
  virtualIps: readonly string[],
): Project {
  return {
    config: edit(config, (yaml) => {
      const { ssh } = settingsOf(config)
      if (typeof ssh === 'string' && destinations.length > 0)
        yaml.replace(['ssh'], `[${destinationText(ssh)}]`)
      for (const each of destinations) yaml.add(['ssh'], destinationText(each))
    }),
    map: editMap(map, (yaml, before) => {
      const taken = membersOf(before).map(({ host }) => (isLoopback(host) ? hosts[0] : host))
      for (const role of ['nodes', 'fronts'] as const) {
        for (const [i, member] of before[role].entries()) {
          if (!isLoopback(member.host)) continue
          yaml.replace([role, i, 'host'], hosts[0]!)
          if ('data' in member && !member.ports) yaml.add([role, i], `ports: ${NODE_PORTS}`)
        }
      }
      let n = Math.max(1, ...membersOf(before).map(({ id }) => Number(/\d*$/.exec(id)![0])))
      for (const host of hosts.filter((each) => !taken.includes(each))) {
        const ports = `gossip: 7101, data: 7201, admin: 7301, ports: ${NODE_PORTS}`
        yaml.add(['nodes'], `{ id: n${++n}, host: ${host}, ${ports} }`)
        yaml.add(['fronts'], `{ id: f${n}, host: ${host}, gossip: 7100, admin: 7300 }`)
      }
      for (const each of virtualIps)
        if (!virtualIpsOf(before).includes(each)) yaml.add(['virtualAddresses'], `'${each}'`)
    }),
  }
}

/** A successor gets the members of the old machine, because pins name them. A second call changes nothing. */
export function withChange(
  { config, map }: Project,
  { old, successor, host, heir }: Change,
): Project {
  return {
    config: edit(config, (yaml) => {
      const at = destinationsOf(settingsOf(config)).indexOf(old)
      if (at < 0 || old === successor) return
      if (successor) yaml.replace(['ssh', at], destinationText(successor))
      else yaml.remove(['ssh'], at)
    }),
    map: editMap(map, (yaml, before) => {
      for (const role of ['nodes', 'fronts'] as const) {
        for (const [i, member] of [...before[role].entries()].toReversed()) {
          if (member.host !== host || host === heir) continue
          if (successor) yaml.replace([role, i, 'host'], heir!)
          else yaml.remove([role], i)
        }
      }
    }),
  }
}

/** A backup is restored onto one machine, whatever the cluster was. */
export function withOneMachine({ config, map }: Project): Project {
  const { ssh } = settingsOf(config)
  if (ssh === undefined || membersOf(mapOf(map)).every(({ host }) => isLoopback(host)))
    return { config, map }
  return {
    config: edit(config, (yaml) => Array.isArray(ssh) && yaml.keepFirst(['ssh'])),
    map: editMap(map, (yaml) => {
      for (const role of ['nodes', 'fronts']) {
        yaml.keepFirst([role])
        yaml.replace([role, 0, 'host'], '127.0.0.1')
      }
      yaml.text = yaml.text.replace(/^virtualAddresses:.*\r?\n?(?:[ \t-].*\r?\n?)*/m, '')
    }),
  }
}

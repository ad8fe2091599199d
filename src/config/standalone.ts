/** A configuration without a cluster file, whose cluster is one front. */
import { lstatSync } from 'node:fs'
import { ConfigDocument } from './document.ts'
import { PROJECT_SETTING } from './project.ts'
import { nodeKeyOf } from './routes.ts'
import type { Problems } from './text/problems.ts'

const PORTS = { gossip: 7100, admin: 7300 }

/** A link to nowhere or an unreadable file counts as present, because somebody means it to be used. */
export function isAbsent(file: string): boolean {
  try {
    return lstatSync(file, { throwIfNoEntry: false }) === undefined
  } catch {
    return false
  }
}

/** Stands in for the absent `mapFile`. Undefined if the configuration names a cluster file or needs nodes. */
export function standaloneMap(
  config: ConfigDocument,
  mapFile: string,
  problems: Problems,
  settings: unknown = config.data,
): ConfigDocument | undefined {
  const isCluster =
    ['map', PROJECT_SETTING, 'classes', 'commands', 'schedules'].some(
      (name) => config.setting(name) !== undefined,
    ) ||
    [...config.list('routes'), ...config.list('listeners'), ...config.section('backends')].some(
      ([, each]) => nodeKeyOf(Object(each)),
    )
  if (isCluster) return undefined
  const portOf = (name: keyof typeof PORTS): unknown => Object(settings)[name]?.port ?? PORTS[name]
  const front = { id: 'f1', host: '127.0.0.1', gossip: portOf('gossip'), admin: portOf('admin') }
  const text = JSON.stringify({ cluster: 'aries', epoch: 1, fronts: [front] })
  return ConfigDocument.parse(mapFile, text, undefined, problems)
}

/** Reports the ports that the cluster file sets instead. */
export function refuseStandalonePorts(config: ConfigDocument): void {
  for (const name of Object.keys(PORTS).filter((each) => 'port' in Object(config.setting(each)))) {
    config.add(
      [name, 'port'],
      `is only for a front without a cluster file; set \`${name}\` of each member in the cluster file`,
    )
  }
}

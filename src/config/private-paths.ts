/** Lists the files that a configuration names or that members make, apart from those that are meant for clients. */
import { dirname, join, resolve } from 'node:path'
import type { PrivatePaths } from '../base/private-files.ts'
import { upstreamTlsOf } from './backends.ts'
import { environmentFile } from './environment.ts'
import { tlsOf } from './routes.ts'
import { STDOUT } from './running.ts'
import type { Config } from './schema.ts'
import { sqliteFile } from './store.ts'

export function privatePathsOf(config: Config): PrivatePaths {
  const { file, store, accessLog, releases, listeners } = config
  const beside = (name: string): string => join(dirname(file), name)
  const keyPairs = [
    ...listeners.flatMap((listener) => tlsOf(listener)?.certificates ?? []),
    ...upstreamTlsOf(config).values(),
    config.admin.tls,
    config.certificate,
  ]
  const storeOptions = new URLSearchParams(store.split('?')[1])
  const files = [
    file,
    config.mapFile,
    // A release has its cluster file although that of the machine is in force.
    beside('cluster.yaml'),
    ...(config.machineFiles ?? []),
    config.keyFile,
    ...keyPairs.map((pair) => pair?.key),
    ...(config.userFiles ?? []),
    environmentFile(),
    beside('.env'),
    sqliteFile(store),
    storeOptions.get('sslkey'),
    storeOptions.get('passwordFile'),
    process.env['PGSSLKEY'],
    process.env['PGPASSFILE'],
    accessLog?.file === STDOUT ? undefined : accessLog?.file,
    ...config.tasks.values(),
    ...Array.from(config.classes.values(), (each) => each.file),
    ...(config.project?.files ?? []),
  ]
  const state = process.env['STATE_DIRECTORY']?.split(':')[0]
  const folders = [
    config.jobs.output,
    releases && join(releases.folder, 'releases'),
    beside('.aries'),
    state && join(state, `certificates-${encodeURIComponent(config.map.cluster)}`),
  ]
  const absolute = (paths: readonly (string | null | undefined)[]): string[] => [
    ...new Set(paths.flatMap((path) => (path ? resolve(path) : []))),
  ]
  return { files: absolute(files), folders: absolute(folders) }
}

/** The configuration of the year: what `aries init` and `aries setup` write, and the lines that the year adds. */
import { parse } from 'yaml'
import { CLUSTER_FILES } from '../../src/cli/init-files.ts'
import { withMachines } from '../../src/setup/cluster-project.ts'
import { edited, type Project, settingsOf } from '../../src/setup/project.ts'
import { SWITCH_ADDRESS } from '../../test/helpers/machines.ts'

export const ADDRESS = '10.77.0.100'
export const PORTS = { https: 443, tcp: 9000, upstream: 9100 }
export const UPSTREAM = `http://${SWITCH_ADDRESS}:${PORTS.upstream}`

/** They lack only `ssh`, because the commands reach the machines with the cluster key. */
export function filesOfSetUp(hosts: readonly string[]): Project {
  const fileOf = (file: string) => ({ file, text: CLUSTER_FILES[file]! })
  const ofInit = { config: fileOf('config/aries.yaml'), map: fileOf('config/cluster.yaml') }
  const edits = { destination: undefined, isNew: true, domains: [], hasIpv6: false }
  return withMachines(edited(ofInit, edits), [], hosts, [ADDRESS])
}

export interface Variant {
  /** It is in the path of one route, and in a header of a busy route. */
  readonly offer: number
  readonly hasCheck: boolean
  /** In place of the default length of a trial. */
  readonly trial?: string | undefined
}

export function addedLines({ offer, hasCheck, trial }: Variant): string {
  const tls = 'tls: { certificates: [{ cert: ./site.pem, key: ./site.key }] }'
  return `listeners:
  - { http: 0.0.0.0:${PORTS.https}, ${tls} }
  - { tcp: 0.0.0.0:${PORTS.tcp}, ${tls}, worker: ../lines.js, key: all }
routes:
  - { path: /offer/${offer}/*, upstreams: ['${UPSTREAM}'] }
  - { path: /upstream, upstreams: ['${UPSTREAM}'], responseHeaders: { set: { Offer: '${offer}' } } }
  - { path: /site/*, files: ../dist, fallback: index.html }
  - { path: /api, task: ../api.js }
  - { path: /tokens, task: ../tokens.js }
  - { path: /command, command: node server.js }
  - { path: /socket.io/*, backend: chat }
  - { path: /account/:key, worker: ../account.js }
  - { path: /order/:key, worker: ../order.js }
  - { path: /room/:key, worker: ../room.js }
backends:
  chat: { command: node chat.js, count: 1 }
commands:
  consumer: { command: node consumer.js, count: 3 }
  clock: { command: node clock.js, count: 1 }
schedules:
  report: { command: node report.js, everyMs: 10s }
${hasCheck ? 'push: { check: node smoke.js }\n' : ''}${trial ? `deploy: { trialMs: ${trial} }\n` : ''}# Each machine would otherwise take all cores of the computer for its own.
front: { shards: 1 }
pool: { threads: 1 }
`
}

/** The text of `config/aries.yaml`. */
export function configOf({ config }: Project, variant: Variant): string {
  const ofSetUp = settingsOf(config)
  const added = parse(addedLines(variant)) as { listeners: object[] }
  const listeners = [...ofSetUp.listeners!, ...added.listeners]
  return JSON.stringify({ ...ofSetUp, ...added, listeners })
}

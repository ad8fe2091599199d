/** `aries check-growth`, `list-pinned` and `move-store`: what a machine does when `aries setup` adds or removes others. */

import { execFileSync } from 'node:child_process'
import { existsSync, renameSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatAddress } from '../base/address.ts'
import { valuesIn } from '../base/environment-file.ts'
import { AriesError } from '../base/errors.ts'
import { connectProblem } from '../base/listen.ts'
import { createLogger } from '../base/log.ts'
import { readText } from '../base/text.ts'
import { environmentFile } from '../config/environment.ts'
import { growthRefusals } from '../config/growth.ts'
import { moveMarkOf, movingFile } from '../config/moving-store.ts'
import type { Config } from '../config/schema.ts'
import { serviceUserOf } from '../config/service.ts'
import { sqliteFile, storeAtStart, storeProblem } from '../config/store.ts'
import { moveStore } from '../store/drivers/transfer/move.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { withClient } from './admin/client.ts'
import { becomeUser } from './check/become-user.ts'
import { loadServedConfig } from './members/releases.ts'
import { restart } from './restart.ts'
import { type ConfigOptions, configFileOf } from './terminal/options.ts'
import { EXIT, ignoreClosedOutput, print } from './terminal/output.ts'

const CONNECT_TIMEOUT_MS = 1_000
const POLL_MS = 200
const RELOAD_MS = 30_000
/** For another node to fetch the release and start its copies. */
const STAND_IN_MS = 300_000

async function servedConfig(options: ConfigOptions): Promise<Config> {
  const file = configFileOf(options)
  const user = serviceUserOf(file)
  if (user !== undefined) becomeUser(user)
  const config = await loadServedConfig(file, {})
  if (!config.release) throw new AriesError('ARIES_E_USAGE', 'this machine has no pushed release')
  return config
}

/** Only a machine can open the variables. */
export async function checkGrowth(allowed: string[], options: ConfigOptions): Promise<void> {
  const config = await servedConfig(options)
  const file = environmentFile()
  const machine = file && existsSync(file) ? valuesIn(await readText(file)) : {}
  const refusals = growthRefusals(config, machine, allowed)
  if (refusals.length > 0) throw new AriesError('ARIES_E_CONFIG', refusals.join('\n'))
}

/** A line for each program of the running release whose `pin` names one of the nodes. */
export async function listPinned(nodes: string[], options: ConfigOptions): Promise<void> {
  const { commands = [], classes, schedules } = await servedConfig(options)
  const kinds = { command: commands, class: classes, schedule: Object.entries(schedules) }
  for (const [kind, programs] of Object.entries(kinds))
    for (const [name, program] of programs)
      if ('pin' in program && [program.pin].flat().some((id) => nodes.includes(id!)))
        print(`the ${kind} ${name}`)
}

/** Runs before and after the machine's `store` becomes PostgreSQL. The URL comes on the standard input, because it may have a password. */
export async function moveStoreHere(options: ConfigOptions): Promise<void> {
  const config = await servedConfig(options)
  const url = (await text(process.stdin)).trim()
  // The move goes on if the connection of set-up is lost.
  ignoreClosedOutput()
  const problem = sqliteFile(url) === undefined ? storeProblem(url) : 'must be a PostgreSQL'
  if (problem) throw new AriesError('ARIES_E_USAGE', `the new store ${problem}`)
  const isNamed = storeAtStart(config.store) === storeAtStart(url)
  const file = isNamed ? movingFile(config) : sqliteFile(config.store)
  if (file === undefined && !isNamed)
    throw new AriesError('ARIES_E_USAGE', 'this machine already uses another PostgreSQL')
  const [front, node] = [config.map.fronts[0]!, config.map.nodes[0]!]
  const isAtLoopback = ({ host, admin }: typeof front) =>
    connectProblem({ host, port: admin }, CONNECT_TIMEOUT_MS)
  // A machine that already has its store in PostgreSQL may still have to leave loopback.
  if (file === undefined && !(await isAtLoopback(node))) return print('the store is in PostgreSQL')
  const log = createLogger({ role: 'node', id: 'move-store' }, 'silent')
  const copy = async (): Promise<unknown> => file && moveStore(log, { file, url }, 'copy')
  const mark = moveMarkOf(config)
  if (!isNamed) {
    await copy()
    writeFileSync(`${mark}.new`, file!, { flush: true })
    renameSync(`${mark}.new`, mark)
    execFileSync('sync', [dirname(mark)])
    return print('PostgreSQL has a copy of the store')
  }
  const admin = formatAddress(front.host, front.admin)
  const restartAt = async (address: string, id: string): Promise<void> => {
    if ((await restart([id], { admin: address })) !== EXIT.ok)
      throw new AriesError('ARIES_E_NOT_REPLACED', `${id} was not restarted; try again`)
  }
  // The other machines get the release from the front, once it has left loopback.
  if (await isAtLoopback(front)) {
    const before = formatAddress('127.0.0.1', front.admin)
    await until(before, RELOAD_MS, 'the members have not read the new cluster file', (statuses) =>
      statuses.every(({ mapEpoch }) => mapEpoch === config.map.epoch),
    )
    await restartAt(before, front.id)
  }
  if (config.map.nodes.length > 1)
    await until(admin, STAND_IN_MS, 'no other node runs the commands', (statuses) =>
      canStandIn(
        statuses.filter(({ id, role }) => role === 'node' && id !== node.id),
        config,
      ),
    )
  if (file === undefined) return restartAt(formatAddress('127.0.0.1', node.admin), node.id)
  // What has changed by now need not be copied while the workers wait.
  await copy()
  if (existsSync(mark)) await restartAt(admin, node.id)
  if (!existsSync(mark)) return print(`the store is in PostgreSQL; ${file} stays as a backup`)
  throw new AriesError(
    'ARIES_E_STORE',
    `${node.id} could not finish the move, and serves from SQLite; its log has the reason`,
  )
}

/** Whether requests to commands need not wait for the first node, as far as these other nodes may run them. */
function canStandIn(others: readonly NodeStatusInfo[], { commands, map }: Config): boolean {
  // Such as a program that the new machines lack.
  const [failure] = others.flatMap(({ id, codeWarnings = [] }) =>
    codeWarnings.map((words) => `on ${id}, ${words}`),
  )
  if (failure !== undefined) throw staysInSqlite(failure)
  const ready = others.flatMap(({ copies = [] }) => copies.filter(({ state }) => state === 'ready'))
  const shared = [...(commands?.values() ?? [])].filter(
    ({ count, pin }) => count === undefined && !pin?.every((id) => id === map.nodes[0]!.id),
  )
  return (
    others.length > 0 && shared.every(({ name }) => ready.some(({ command }) => command === name))
  )
}

/** `lack`: what is wrong if the members do not get into that state in time. */
async function until(
  admin: string,
  timeoutMs: number,
  lack: string,
  holds: (statuses: readonly NodeStatusInfo[]) => boolean,
): Promise<void> {
  const endMs = performance.now() + timeoutMs
  while (!holds(await withClient({ admin }, (client) => client.call('status')))) {
    if (performance.now() > endMs) throw staysInSqlite(`${lack}; see their logs`)
    await sleep(POLL_MS)
  }
}

const staysInSqlite = (why: string): AriesError =>
  new AriesError('ARIES_E_NODE_UNREACHABLE', `the store stays in SQLite, because ${why}`)

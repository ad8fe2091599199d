/** The start of a member on a machine that accepts releases. */
import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError } from '../../base/errors.ts'
import { createLogger, type Logger } from '../../base/log.ts'
import { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import { adminBindOf, type OwnAddress, withOwnAddress } from '../../config/text/places.ts'
import { formatFile } from '../../config/text/problems.ts'
import type { ReleaseFollower } from '../../member/release-follower.ts'
import { historyOf, isUrgent } from '../shared/ledger.ts'
import { answerStep } from './answers.ts'
import { ReleaseFolder } from './folder.ts'
import { Follower } from './follower.ts'
import { Loader } from './loader.ts'
import { activeMap, loadRelease, type Machine, type MachineSource, readMachine } from './machine.ts'
import { openVariables } from './variables.ts'
import { openWaitingRoom } from './waiting-room.ts'

const ASK_PEERS_MS = 2_000
const POLL_MS = 50
/** `aries-backup.service` keeps this file after a failure. The path begins at the folder of the releases. */
const BACKUP_FAILED = '../backup-failed'
const BACKUP_NOTE =
  'the daily backup of its machine has failed; there, `journalctl -u aries-backup` says why, and `systemctl start aries-backup` tries again'

export interface MemberStart {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly source: MachineSource
  readonly own: OwnAddress
  /** It may join without being in the cluster file. */
  readonly joins: boolean
  /** Set if the process replaces one that has died: clients wait for it, so it asks no peer first. */
  readonly lastFolder: string | undefined
  /** Called when the member begins to wait for its first release. */
  readonly onWaiting: (log: Logger) => void
}

export type StartedFollower = ReleaseFollower & Pick<Follower, 'load' | 'start'>

/** Resolves when the member has a configuration to run. */
export async function startFollower(start: MemberStart): Promise<StartedFollower> {
  const { id, role, source, lastFolder } = start
  const log = createLogger({ role, id }, process.env['ARIES_LOG'] ?? 'info')
  const folder = await ReleaseFolder.create(lastFolder ?? (await readMachine(source)).folder!, id)
  const loader = new Loader(source, folder)
  const follower = new Follower({ id, role, loader, folder, log, record: await folder.record() })
  folder.isUrgent = () => isUrgent(follower.ledger)
  if (lastFolder === undefined) {
    const machine = await follower.readMachine()
    await follower.catchUp()
    if ((!follower.hasRelease && !machine.isWhole) || follower.sources.variables.problem)
      await waitForRelease(follower, machine, start, log)
  }
  await follower.before.endWaiting()
  return {
    get note() {
      const hasFailed = role === 'node' && existsSync(join(folder.path, BACKUP_FAILED))
      return follower.note ?? (hasFailed ? BACKUP_NOTE : undefined)
    },
    answer: (step, request) => answerStep(follower, step, request),
    history: () =>
      historyOf(follower.ledger, follower.ledAttempt !== undefined, (name) => folder.has(name)),
    migrations: follower.migrations,
    beforeKeyRemoval: () => follower.sources.variables.reseal(),
    attach: (serving) => follower.attach(serving),
    load: follower.load,
    start: (refresh) => follower.start(refresh),
    stop: () => follower.stop(),
  }
}

async function waitForRelease(
  follower: Follower,
  { map: { map, file } }: Machine,
  { id, role, own, joins, onWaiting }: MemberStart,
  log: Logger,
): Promise<void> {
  const entry = map[`${role}s`].find((each) => each.id === id)
  if (!entry && !joins)
    throw new AriesError(
      'ARIES_E_CONFIG',
      `${formatFile(file)} has no ${role} "${id}"; check --id, or add the ${role} to the cluster file`,
    )
  const close =
    entry &&
    (await openWaitingRoom({
      id,
      host: adminBindOf(withOwnAddress(entry, own)),
      port: entry.admin,
      keys: () => follower.sources.keys,
      lacksVariables: () => Boolean(follower.sources.variables.problem),
      answer: (step, request) => answerStep(follower, step, request),
    }))
  const { variables } = follower.sources
  // Code that lacks its secrets may let everybody in.
  if (variables.problem) log.warn(`the ${role} waits, because ${variables.problem}`)
  else log.info(`the ${role} waits for its first release; run \`aries push\` in the project`)
  onWaiting(log)
  for (
    let askedMs = performance.now();
    !follower.hasRelease || variables.problem;
    await sleep(POLL_MS)
  ) {
    if (performance.now() - askedMs < ASK_PEERS_MS) continue
    await follower.readMachine().catch(() => undefined)
    await follower.catchUp()
    askedMs = performance.now()
  }
  await close?.()
}

/** What the members of the machine serve, for commands such as `aries check`. */
export async function loadAccepted(
  file: string,
  options: NonNullable<Parameters<typeof loadConfig>[1]>,
): Promise<Config> {
  const machine = await readMachine({ file, ...options })
  const path = join(machine.folder!, 'releases')
  const folder = new ReleaseFolder(await realpath(path).catch(() => path))
  const { local, ledger } = await folder.record()
  if (local.accepted !== undefined) {
    const map = await activeMap(machine, folder, local)
    const variables = openVariables(ledger.variables, machine.keys.keys)
    return loadRelease(machine, folder, { release: local.accepted, map, variables }, options)
  }
  if (machine.isWhole) return loadConfig(file, options)
  const words =
    'is valid, but the machine has no release yet; start its members, and run `aries push`'
  throw new AriesError('ARIES_E_NO_TARGET', `${formatFile(file)} ${words}`)
}

/** What a round draws: a change of the release, and the faults that meet it. */
import { STAGE_TEXTS } from '../../../src/wire/trial.ts'
import type { RunningCommand } from '../../helpers/aries.ts'
import type { Machines } from '../../helpers/machines.ts'
import type { Postgres } from '../../helpers/postgres.ts'
import { FRONTS, MEMBERS, type Members, NODES } from './members.ts'

export interface Change {
  readonly name: string
  readonly args: readonly string[]
  /** The command prints these texts on its way. A fault follows one of them. */
  readonly moments: readonly string[]
  /** What is new in the pushed project. A new version includes new code. */
  readonly brings?: 'code' | 'version' | 'configuration'
  readonly isBad?: true
}

const { starting, share, workers, tasks, accepted, undoing, checking } = STAGE_TEXTS
const START = ['release ', 'files changed']
const PLAIN = { args: ['push', '--trial', '0'], moments: [...START, 'generation'] }
const GOOD = {
  args: ['push', '--trial', '6s'],
  moments: [...START, starting, share, workers, tasks, accepted],
}
const BAD = {
  args: ['push', '--trial', '16s'],
  moments: [starting, share, undoing, checking],
  isBad: true,
} as const
const ON_FRONT = { args: GOOD.args, moments: [...START, 'tries the configuration'] }

export const PLAIN_PUSH: Change = { name: 'a push without a trial', ...PLAIN, brings: 'code' }

const ROLLBACK: Change = { name: 'a rollback', args: ['rollback'], moments: PLAIN.moments }
const FORCED_PUSH = { ...PLAIN_PUSH, name: 'a forced push', args: [...PLAIN.args, '--force'] }
const FORCED_ROLLBACK = { ...ROLLBACK, name: 'a forced rollback', args: ['rollback', '--force'] }

export const CHANGES: readonly Change[] = [
  PLAIN_PUSH,
  { name: 'a good push', ...GOOD, brings: 'code' },
  { name: 'a bad push', ...BAD, brings: 'code' },
  { name: 'a migration without a trial', ...PLAIN, brings: 'version' },
  { name: 'a good migration', ...GOOD, brings: 'version' },
  { name: 'a bad migration', ...BAD, brings: 'version' },
  { name: 'a good configuration', ...ON_FRONT, brings: 'configuration' },
  { name: 'a bad configuration', ...ON_FRONT, brings: 'configuration', isBad: true },
  ROLLBACK,
  FORCED_ROLLBACK,
  FORCED_PUSH,
]

export interface Scene {
  readonly members: Members
  readonly postgres: Postgres
  readonly machines: Machines | undefined
  /** The command of the round's change. */
  readonly command: RunningCommand
  /** Starts a further command. */
  readonly begin: (change: Change) => void
  /** The member that the fault meets. */
  readonly victim: string
}

export interface Fault {
  readonly name: string
  /** `leader`: the node that leads the trial, or any node if no trial runs. */
  readonly victims?: readonly string[] | 'leader'
  readonly strike: (scene: Scene) => unknown
  readonly repair?: (scene: Scene) => unknown
}

const KILL = {
  strike: ({ members, victim }: Scene) => members.kill([victim]),
  repair: ({ members, victim }: Scene) => members.start(victim),
}
const PAUSE = {
  strike: ({ members, victim }: Scene) => members.signal(victim, 'SIGSTOP'),
  repair: ({ members, victim }: Scene) => members.signal(victim, 'SIGCONT'),
}
const CUT_OFF = {
  strike: ({ machines, victim }: Scene) => machines!.cut(MEMBERS.indexOf(victim)),
  repair: ({ machines, victim }: Scene) => machines!.mend(MEMBERS.indexOf(victim)),
}

export const FAULTS: readonly Fault[] = [
  { name: 'kill -9 of the leader', victims: 'leader', ...KILL },
  { name: 'kill -9 of a node', victims: NODES, ...KILL },
  { name: 'kill -9 of a front', victims: FRONTS, ...KILL },
  { name: 'SIGSTOP of the leader', victims: 'leader', ...PAUSE },
  { name: 'SIGSTOP of a member', victims: MEMBERS, ...PAUSE },
  {
    name: 'a power cut',
    strike: ({ members, postgres }) =>
      Promise.all([members.kill(MEMBERS), postgres.halt('immediate')]),
    async repair({ members, postgres }) {
      await postgres.restart()
      for (const id of MEMBERS) members.start(id)
    },
  },
  {
    name: 'an outage of the store',
    strike: ({ postgres }) => postgres.halt('immediate'),
    repair: ({ postgres }) => postgres.restart(),
  },
  { name: 'Ctrl-C', strike: ({ command }) => command.kill('SIGINT') },
  { name: 'kill -9 of the command', strike: ({ command }) => command.kill('SIGKILL') },
  { name: '--force with a fix', strike: ({ begin }) => begin(FORCED_PUSH) },
  { name: '--force with a way back', strike: ({ begin }) => begin(FORCED_ROLLBACK) },
]

/** They need machines. */
export const PARTITIONS: readonly Fault[] = [
  { name: 'a partition of the leader', victims: 'leader', ...CUT_OFF },
  { name: 'a partition of a member', victims: MEMBERS, ...CUT_OFF },
]

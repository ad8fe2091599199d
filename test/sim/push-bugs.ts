import type { Bug } from './find-bug.ts'

/** Bugs to be found by the area `pushes`. */
export const PUSH_BUGS: readonly Bug[] = [
  {
    name: 'a release is accepted with its migration before a front has tried its routes',
    file: 'releases/machine/follower.ts',
    in: 'Follower.stage',
    instead:
      '(original, token, terms) => original(token, terms && { ...terms, awaitsFronts: false })',
  },
  {
    name: 'a release is accepted while the nodes undo its code, because its routes have passed',
    file: 'node/deploy/watch.ts',
    in: 'watchRun',
    instead:
      '(original, client, begun, watch) => original(client, begun, { ...watch, onUndoing() {} })',
  },
  {
    name: 'the ledger forgets which code has migrated states',
    file: 'releases/shared/ledger.ts',
    in: 'begun',
    instead:
      '(original, ledger, attempt) => original({ ...ledger, migrations: undefined }, attempt)',
  },
  {
    name: 'a command goes on although its compare-and-set has failed',
    file: 'releases/command/cluster.ts',
    in: 'Cluster.#decide',
    instead: '(original, ledger) => original(ledger).then(() => true)',
  },
  {
    name: 'a member waits for a lost command for ever',
    file: 'releases/machine/heard-commands.ts',
    in: 'HeardCommands.has',
    instead: '(_original, token) => this.#heardMs.has(token)',
  },
  {
    name: 'a rollback takes the workers back before the tasks',
    file: 'node/deploy/runs.ts',
    in: 'Runs.start',
    instead: '(original, plan) => original({ ...plan, goesBack: false })',
  },
  {
    name: 'the ledger forgets the job of an earlier push',
    file: 'releases/shared/ledger.ts',
    in: 'begun',
    instead: '(original, ledger, attempt) => original({ ...ledger, openJob: undefined }, attempt)',
  },
  {
    name: 'a release is accepted without its last check',
    file: 'releases/command/check-stages.ts',
    in: 'CheckStages.staged',
    instead: 'async () => {}',
  },
  {
    name: 'a pinned copy starts without a look at the other nodes',
    file: 'node/deploy/pin-guard.ts',
    in: 'PinGuard.#copiesElsewhere',
    instead: 'async () => []',
  },
  {
    name: 'a renamed command counts as another program',
    file: 'config/command-changes.ts',
    in: 'isRenamed',
    instead: '() => false',
  },
]

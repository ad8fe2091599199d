/**
 * The long units that `.ci/run` runs after `npm test`, as beginnings of names or globs. They guard the promises best for
 * their time. A further unit has to earn its place: `npm run test:gate -- --list` shows what each takes.
 */
import { LAST_RELEASE } from '../promises/releases.ts'

const contract = (names: string): string => `test/contract/${names}.long.test.ts`

export const GATE: readonly string[] = [
  // Nothing is lost when a process, a machine or the store fails.
  contract('cluster/{kill,host-kill,store-outage}'),
  'test/chaos/chaos.long.test.ts',
  // Workers move, and members stop and start as planned.
  contract('cluster/{planned,deploy}'),
  contract('workers/{moves,websockets}'),
  contract('front/{handover,retries}'),
  'test/sim/move-area.long.test.ts',
  // Pushes.
  contract('releases/cluster'),
  'test/sim/pushes-area.long.test.ts',
  // Programs run unchanged.
  contract('commands/push'),
  'test/sim/copies-area.long.test.ts',
  // Running work ends whole.
  contract('running-work/responses'),
  // Members start quickly.
  'test/node/packages.long.test.ts',
  // PostgreSQL.
  'test/store/postgres.long.test.ts',
  contract('cluster/postgres'),
  // The last release.
  ...['names', 'types', 'client', 'examples', 'upgrade in place with edition 2'].map(
    (name) => `promises/${name}`,
  ),
  ...['data', 'pushed releases'].map((name) => `promises/${LAST_RELEASE.version} ${name}`),
  // The record, on which every other run relies.
  'test/run/full-run.long.test.ts',
]

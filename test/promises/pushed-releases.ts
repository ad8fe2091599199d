/** Two machines of a release get pushes, and lose their power. Today's code opens their folders and the ledger. */
import { globSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { until } from '../helpers/until.ts'
import { createStore, keepStore, openStore, type Store } from './archives.ts'
import { clockAfter, LARGE, PUSHED_EPOCH, SECRET, scriptOf, start } from './machines.ts'
import { type Build, isSince, read, write } from './releases.ts'

interface Schedule {
  readonly runs: readonly { readonly outcome: string }[]
}

interface Attempt {
  readonly release: string
  readonly kind: string
  readonly outcome: string
  readonly isCurrent: boolean
}

/** What the release has answered, in `answers.json`. */
interface Answers {
  readonly one: string
  readonly two: string
  readonly history: readonly Attempt[]
  readonly atMs: number
  /** These two are there from 0.10.0 on. */
  readonly schedules?: readonly Schedule[]
  readonly token?: string
}

/** The files of the releases on both machines. A machine that cannot open a release would fetch it from the other, into new files. */
function filesOf(folder: string, ...releases: readonly string[]): string[] {
  const patterns = releases.map((release) => `*/var/releases/${release}/**`)
  return globSync(patterns, { cwd: folder })
    .map((file) => `${file} ${statSync(join(folder, file)).ino}`)
    .toSorted()
}

export async function writePushedReleases(
  t: Test,
  build: Build,
  folder: string,
  kind: Store,
): Promise<void> {
  const store = await createStore(t, folder, kind)
  const { cutPower, allRespond, command, aries, writeProject, push, setSecret, ask } = await start(
    t,
    build,
    { folder, version: build.version, variables: { STORE: store } },
  )
  await allRespond('/healthz')
  writeProject('one')
  const { release: one } = await push()
  await allRespond('/readyz')
  await ask('/notes/a', 'PUT')
  writeProject('broken', {}, { 'notes.js': "throw new Error('not finished')" })
  await t.rejects(push(), /not finished/, 'it refuses a broken release')
  writeProject('two')
  await setSecret()
  const { release: two } = await push()
  await ask('/notes/a', 'PUT')

  await command('schedules', 'leap', '--run')
  let schedules: Schedule[] = []
  await until('the scheduled command has run', async () => {
    schedules = await aries('schedules')
    return schedules[0]?.runs[0]?.outcome === 'succeeded'
  })

  // The job of a cancelled push goes on, and stays open in the ledger.
  writeProject('cancelled', { push: { before: 'echo migrating; sleep 600' } })
  const cancelled = command('push', '--trial', '0')
  cancelled.child.stderr!.on('data', (text: string) => {
    if (/^ +migrating$/m.test(text)) cancelled.child.kill('SIGINT')
  })
  await t.rejects(cancelled, /may still run/, 'it leaves the job of a cancelled push open')
  writeProject('two')

  const history = await aries<Attempt[]>('releases')
  const outcomes = history.map(({ outcome }) => outcome)
  t.same(
    outcomes,
    ['refused', 'accepted', 'accepted', 'refused', 'accepted'],
    'its history has the pushes and the variable',
  )
  const token = await ask('/token')
  await cutPower()
  await keepStore(store, folder)
  const answers: Answers = { one, two, history, atMs: Date.now(), schedules, token }
  write(join(folder, 'answers.json'), JSON.stringify(answers))
}

export async function checkPushedReleases(
  t: Test,
  today: Build,
  folder: string,
  version: string,
): Promise<void> {
  const { one, two, history, atMs, schedules, token } = JSON.parse(
    read(folder, 'answers.json'),
  ) as Answers
  const hasCommands = isSince(version, '0.9.0')
  const files = filesOf(folder, one, two)
  const copies = files.filter((file) => file.includes('/notes.js '))
  t.equal(copies.length, 4, 'both machines have both releases')
  const { allRespond, command, aries, writeProject, push, ask } = await start(t, today, {
    folder,
    version,
    variables: { STORE: await openStore(t, folder), ...clockAfter(atMs) },
  })
  const serves = async (name: string, notes: readonly string[], when: string): Promise<void> => {
    t.same(
      [await ask('/name'), await ask('/public/name.txt'), JSON.parse(await ask('/notes/a'))],
      [name, name, { code: name, notes }],
      `${when}, it serves the configuration, files and code of "${name}", with the whole state`,
    )
    if (hasCommands) t.equal(await ask('/command'), name, 'and runs its command')
    if (isSince(version, '0.10.0'))
      t.equal(await ask('/command?secret'), SECRET, 'with the variable of aries env')
  }

  await allRespond('/readyz')
  await serves('two', ['one', 'two'], 'after the upgrade')
  const script = ask(`/${scriptOf('one')}`)
  const keepsAssets = isSince(version, '0.10.0') || folder.endsWith('with edition 2')
  if (keepsAssets) t.match(await script, "'one'", 'the old script is kept')
  else await t.rejects(script, /status 404/, 'the withdrawn script does not return')
  t.has(await aries('status'), { mapEpoch: PUSHED_EPOCH }, 'the pushed cluster file counts')
  t.has(await aries('releases'), history, 'the history is whole')
  if (schedules) t.has(await aries('schedules'), schedules, 'a schedule has its run and next time')
  if (token) t.ok(BigInt(await ask('/token')) > BigInt(token), 'the fencing token goes on rising')
  const again = aries('push', '--dry-run')
  if (folder.endsWith('with retired settings')) {
    await t.rejects(again, /is retired/, 'the same files are refused as a new push')
    t.match((await command('status')).stdout, 'push.rollout', 'the status names a retired setting')
  } else t.has(await again, { release: two }, 'the same files have the same name')

  // It asks before it goes to a release that was pushed for another working directory.
  t.has(
    await aries('rollback', '--yes'),
    { release: one, sentBytes: 0 },
    'a rollback finds the release before on both machines',
  )
  await serves('one', ['one', 'two'], 'after the rollback')

  writeProject('three')
  const three = await push()
  t.ok(three.sentBytes < LARGE.length, 'a further push sends only the files that have changed')
  await ask('/notes/a', 'PUT')
  await serves('three', ['one', 'three', 'two'], 'after that push')
  t.has(
    await aries('releases'),
    [
      { release: three.release, kind: 'push', outcome: 'accepted', isCurrent: true },
      { release: one, kind: 'rollback', outcome: 'accepted', isCurrent: false },
      ...history.map((attempt) => ({ ...attempt, isCurrent: false })),
    ],
    'the history goes on',
  )
  t.same(filesOf(folder, one, two), files, 'the machines keep the files that they had')

  if (!hasCommands) return
  writeProject('four', { push: { before: 'echo migrated' } })
  await t.rejects(push(), /outcome of push.before .* is not known/, 'the open job stops a push')
  await t.resolves(push('--rerun-before'), 'until another run is confirmed')
}

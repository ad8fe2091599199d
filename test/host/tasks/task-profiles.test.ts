import t from 'tap'
import { type RunUsage, TaskProfiles } from '../../../src/host/tasks/task-profiles.ts'

const run = (cpuMs: number, waitedMs: number): RunUsage => ({ cpuMs, waitedMs, isFirst: false })
const first = (cpuMs: number, waitedMs: number): RunUsage => ({ cpuMs, waitedMs, isFirst: true })
const thrice = (usage: RunUsage): RunUsage[] => [usage, usage, usage]
const QUICK = run(1, 0)

function after(runs: readonly RunUsage[], shared?: string[]): 'shares' | 'new' | 'exclusive' {
  const profiles = new TaskProfiles(shared)
  for (const usage of runs) profiles.ranExclusively('task', usage)
  if (profiles.mayShare('task')) return 'shares'
  return profiles.isNew('task') ? 'new' : 'exclusive'
}

t.test('a task shares a thread after three light runs in a row', async (t) => {
  t.equal(after([QUICK, QUICK]), 'new')
  t.equal(after(thrice(QUICK)), 'shares')
  t.equal(after([QUICK, QUICK, run(6, 0), QUICK]), 'exclusive')
})

t.test('a run that mostly waits is light, unless it may have blocked its thread', async (t) => {
  t.equal(after(thrice(run(12, 250))), 'shares')
  t.equal(after(thrice(run(12, 50))), 'exclusive')
  t.equal(after(thrice(run(20, 5_000))), 'exclusive')
})

t.test('the first run in a thread does not count against a task that waits', async (t) => {
  t.equal(after([QUICK, first(60, 300), QUICK, first(60, 300), QUICK]), 'shares')
  t.equal(after(thrice(first(60, 300))), 'new', 'nor for it')
  t.equal(after([first(60, 0)]), 'exclusive')
})

t.test('one long answer is enough for a task whose earlier code has shared a thread', async (t) => {
  const LONG = run(2, 250)
  t.equal(after([LONG], ['task']), 'shares')
  t.equal(after([LONG, LONG], ['other']), 'new')
  t.equal(after([QUICK, QUICK], ['task']), 'new', 'short answers keep no thread')
  t.equal(after([run(600, 0), LONG], ['task']), 'exclusive', 'the new code has computed')
  const profiles = new TaskProfiles(['task'])
  profiles.ranExclusively('task', LONG)
  profiles.blocked('task')
  const runs = Array.from({ length: 12 }, () => profiles.ranExclusively('task', LONG))
  t.equal(runs.indexOf(true), 11, 'after it has blocked the thread, it needs as many as any task')
})

t.test('cold code does not count against a task that has shared a thread before', async (t) => {
  // The first requests to an Express application on a slow core.
  const COLD = [first(42, 0), ...[40, 2, 6, 7, 6, 3, 4].map((cpuMs) => run(cpuMs, 0))]
  t.equal(after(COLD, ['task']), 'shares')
  t.equal(after(COLD, ['other']), 'exclusive')
  t.equal(after([QUICK, QUICK, first(42, 0), QUICK], ['task']), 'shares', 'in a further thread')
  const computing = (length: number) => Array.from({ length }, () => run(10, 0))
  t.equal(after(computing(50), ['task']), 'new', 'nor for it')
  t.equal(after(computing(51), ['task']), 'exclusive', 'the new code computes in each run')
})

t.test('a run that ends after its task has begun to share a thread changes nothing', async (t) => {
  t.equal(after([...thrice(QUICK), run(10, 0)]), 'shares')
})

t.test('threads stay loaded for five minutes for a task that has shared one', async (t) => {
  const profiles = new TaskProfiles(['task'])
  const inMinutes = (minutes: number): number => performance.now() + minutes * 60_000
  t.ok(profiles.needsLoadedThread('task', inMinutes(4)))
  t.notOk(profiles.needsLoadedThread('other', inMinutes(4)))
  t.notOk(profiles.needsLoadedThread('task', inMinutes(6)))
  profiles.onTrial(inMinutes(6))
  t.ok(profiles.needsLoadedThread('task', inMinutes(10)), 'they count from the end of a trial')
  t.notOk(profiles.needsLoadedThread('task', inMinutes(12)))
})

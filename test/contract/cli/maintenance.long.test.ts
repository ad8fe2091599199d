/** `aries drain`, `deploy` and `restart` when they are cancelled or a step fails. */
import t, { type Test } from 'tap'
import { aries, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { until } from '../../helpers/until.ts'
import { type Answers, CLUSTER, failure, STATUS, stubAdmin } from './stub-admin.ts'

async function asked(t: Test, answers: Answers, args: readonly string[]) {
  const { address, posts } = await stubAdmin(t, answers)
  return { ...(await aries([...args, '--admin', address])), posts }
}

async function callOff(command: RunningCommand): Promise<void> {
  command.kill('SIGINT')
  await until('it has heard', () => command.stderr().includes('cancelled'))
}

const DRAINED = { node: 'n1', moved: 1, left: [], jobs: [], ms: 1 }

t.test('drain shows how many workers remain while it waits, and why some stay', async (t) => {
  let polled = 0
  const report = {
    node: 'n1',
    moved: 7,
    left: [{ worker: 'room/a', why: 'no room elsewhere' }],
    jobs: ['a1b2c3'],
    ms: 1234,
  }
  const done = Promise.withResolvers<void>()
  const answers: Answers = {
    'GET /api/cluster': async () => {
      // Asked for its name and its cordons first.
      if (++polled === 4) done.resolve()
      const left = polled === 3 ? 1 : 0
      const members = CLUSTER.members.map((each) => ({ ...each, workers: left }))
      return { ...CLUSTER, members }
    },
    'POST /api/nodes/{id}/drain': async () => {
      await done.promise
      return report
    },
  }
  const { code, stdout, stderr } = await asked(t, answers, ['drain', 'n1'])
  t.equal(code, 1, 'a worker had to stay')
  t.match(
    stdout,
    /^n1 is drained: 7 workers moved in 1\.2 s\n {2}room\/a stayed: no room elsewhere\n {2}job a1b2c3 still runs there\n$/,
  )
  t.match(stderr, /\nn1: 1 worker left\n/)
})

const RUN = { id: 'a', nodes: ['n1', 'n2'], lostNodes: [], durationMs: 0, stage: 'starting' }

t.test('a deploy ends well when its output is closed', async (t) => {
  const reports = RUN.nodes.map((node) => ({ node, moved: 0, failure: null, ms: 1, generation: 2 }))
  const stub = await stubAdmin(t, {
    'GET /api/cluster': CLUSTER,
    'GET /api/status': STATUS,
    'POST /api/nodes/{id}/trial': RUN,
    'GET /api/trials': [{ ...RUN, stage: 'accepted', isOver: true, reports }],
  })
  const command = startAries(['deploy', '--node', 'n2', 'n1', '--admin', stub.address])
  command.stopReading()
  t.match(await command.ended, { code: 0 })
  t.strictSame(stub.posts, ['/api/nodes/n2/trial'])
})

t.test('Ctrl-C before the first node changes nothing', async (t) => {
  for (const name of ['deploy', 'restart']) {
    const stub = await stubAdmin(t, {
      'GET /api/cluster': () => callOff(command).then(() => CLUSTER),
      'GET /api/status': STATUS,
    })
    const command = startAries([name, '--admin', stub.address])
    t.match(await command.ended, { code: 1, stdout: '' })
    t.strictSame(stub.posts, [], name)
  }
})

t.test('Ctrl-C calls a deploy off, and a drain', async (t) => {
  const reports = RUN.nodes.map((node) => ({ node, moved: 0, failure: 'the deploy was cancelled' }))
  const answers: Answers = {
    'GET /api/cluster': CLUSTER,
    'GET /api/status': STATUS,
    'POST /api/nodes/{id}/trial': () => callOff(command).then(() => RUN),
    'GET /api/trials': async () => [{ ...RUN, isOver: stub.posts.length > 1, reports }],
    'POST /api/trials/cancel': [RUN],
    'POST /api/nodes/{id}/drain': () => callOff(command).then(() => DRAINED),
    'POST /api/nodes/{id}/undrain': {},
  }
  const stub = await stubAdmin(t, answers)
  let command = startAries(['deploy', '--admin', stub.address])
  const stays = 'stays on the old code with all workers'
  t.has(await command.ended, {
    code: 1,
    stdout: `n1 ${stays}: the deploy was cancelled\nn2 ${stays}\n`,
  })
  t.strictSame(stub.posts, ['/api/nodes/n1/trial', '/api/trials/cancel'])
  command = startAries(['drain', 'n1', '--admin', stub.address])
  t.match(await command.ended, { code: 1, stdout: '', stderr: /n1 is back in use/ })
  t.strictSame(stub.posts.slice(2), ['/api/nodes/n1/drain', '/api/nodes/n1/undrain'])
})

t.test('Ctrl-C calls a restart off', async (t) => {
  let incarnation = 1
  const answers: Answers = {
    'GET /api/cluster': async () => {
      const members = CLUSTER.members.map((each) => ({ ...each, incarnation, draining: false }))
      return { ...CLUSTER, members }
    },
    'GET /api/status': STATUS.map((status) => ({ ...status, ready: true })),
    'POST /api/nodes/{id}/drain': () => callOff(command).then(() => DRAINED),
    'POST /api/nodes/{id}/undrain': {},
  }
  const stub = await stubAdmin(t, answers)
  let command = startAries(['restart', '--admin', stub.address])
  t.match(await command.ended, { code: 1, stdout: 'n1 was not restarted: it was cancelled\n' })
  t.strictSame(stub.posts, ['/api/nodes/n1/drain', '/api/nodes/n1/undrain'], 'while it drains')

  answers['POST /api/nodes/{id}/drain'] = DRAINED
  answers['POST /api/nodes/{id}/restart'] = async () => {
    await callOff(command)
    incarnation++
    return {}
  }
  command = startAries(['restart', '--admin', stub.address])
  t.match(await command.ended, { code: 1, stdout: /^n1 is back after [^\n]+\n$/ })
  t.strictSame(stub.posts.slice(2), ['/api/nodes/n1/drain', '/api/nodes/n1/restart'], 'not n2')
})

t.test('Ctrl-C calls the restart of a lone node off', async (t) => {
  const stub = await stubAdmin(t, {
    'GET /api/cluster': CLUSTER,
    'GET /api/jobs': () => callOff(command).then(() => []),
  })
  const command = startAries(['restart', 'n1', '--admin', stub.address])
  t.match(await command.ended, { code: 1, stdout: 'n1 was not restarted: it was cancelled\n' })
  t.strictSame(stub.posts, [])
})

t.test('a drain that is undone leaves the cordon of an operator', async (t) => {
  const members = CLUSTER.members.map((each) => ({
    ...each,
    draining: false,
    cordoned: each.id === 'n1',
  }))
  const answers: Answers = {
    'GET /api/cluster': { ...CLUSTER, members },
    'POST /api/nodes/{id}/drain': () => callOff(command).then(() => DRAINED),
    'POST /api/nodes/{id}/undrain': {},
    'POST /api/nodes/{id}/cordon': {},
  }
  const stub = await stubAdmin(t, answers)
  let command: RunningCommand
  let before = 0
  const run = async (name: string, steps: readonly string[], why: string): Promise<void> => {
    command = startAries([name, 'n1', '--admin', stub.address])
    t.match(await command.ended, { code: 1 }, why)
    const urls = steps.map((step) => `/api/nodes/n1/${step}`)
    t.strictSame(stub.posts.slice(before), urls, why)
    before += urls.length
  }
  await run('drain', ['drain', 'undrain', 'cordon'], 'a cancelled drain')
  await run('restart', ['drain', 'undrain', 'cordon'], 'a cancelled restart')
  answers['POST /api/nodes/{id}/drain'] = { ...DRAINED, jobs: ['a1b2'] }
  await run('restart', ['drain', 'undrain', 'cordon'], 'a job that stays')
  answers['POST /api/nodes/{id}/drain'] = DRAINED
  answers['POST /api/nodes/{id}/restart'] = failure('ARIES_E_CONFIG', 'no')
  await run('restart', ['drain', 'restart', 'undrain', 'cordon'], 'a refused restart')
})

t.test('a node does not stay drained when its drain fails, or the command says so', async (t) => {
  const silent = failure('ARIES_E_NODE_UNREACHABLE', 'n1 does not answer')
  const members = CLUSTER.members.map((each) => ({ ...each, draining: false }))
  const answers: Answers = {
    'GET /api/cluster': { ...CLUSTER, members },
    'POST /api/nodes/{id}/drain': silent,
    'POST /api/nodes/{id}/undrain': {},
  }
  const { code, stdout, posts } = await asked(t, answers, ['restart', 'n1'])
  t.equal(code, 1)
  t.equal(stdout, 'n1 was not restarted: n1 does not answer\n')
  t.equal(posts.at(-1), '/api/nodes/n1/undrain')
  answers['POST /api/nodes/{id}/undrain'] = silent
  t.match(await asked(t, answers, ['restart', 'n1']), {
    code: 1,
    stdout: /n1 does not answer; if it is still drained, `aries undrain n1` puts it back into use/,
  })
})

t.test('a node is restarted in place when no other can take its workers', async (t) => {
  let incarnation = 1
  let left = [{ worker: 'room/a', why: 'pinned', isOnlyHere: true }]
  let jobs: readonly object[] = []
  let runningJobs = 0
  const alone = async () => {
    const members = CLUSTER.members.map((each) => ({ ...each, incarnation }))
    return { ...CLUSTER, members }
  }
  const answers: Answers = {
    'GET /api/cluster': async () => {
      const { members, ...rest } = await alone()
      return { ...rest, members: members.map((each) => ({ ...each, draining: false })) }
    },
    'GET /api/status': async () =>
      STATUS.map((status) => ({ ...status, ready: true, runningJobs })),
    'GET /api/jobs': async () => jobs,
    'POST /api/nodes/{id}/drain': async () => ({ ...DRAINED, left }),
    'POST /api/nodes/{id}/undrain': {},
    'POST /api/nodes/{id}/restart': async () => {
      incarnation++
      return {}
    },
  }
  const stub = await stubAdmin(t, answers)
  const restart = () => aries(['restart', 'n1', '--admin', stub.address])
  t.match(await restart(), { code: 0, stdout: /the clients of 1 worker waited/ })
  left = [{ worker: 'room/a', why: 'a turn has run for 3 s', isOnlyHere: false }]
  t.match(await restart(), { code: 1, stdout: /room\/a stayed: a turn has run for 3 s/ })

  answers['GET /api/cluster'] = alone
  const before = stub.posts.length
  t.match(await restart(), { code: 0, stdout: /the clients of 2 workers waited/ })
  t.strictSame(stub.posts.slice(before), ['/api/nodes/n1/restart'], 'it refuses no new worker')
  jobs = [{ id: 'a1b2', node: 'n1', state: 'running' }]
  t.match(await restart(), { code: 1, stdout: /job a1b2 still runs there/ })
  answers['GET /api/jobs'] = failure('ARIES_E_STORE', 'the password is wrong')
  t.match(
    await restart(),
    { code: 0, stdout: /the clients of 2 workers waited/ },
    'it needs no store',
  )
  runningJobs = 1
  t.match(await restart(), { code: 1, stdout: /a job still runs there/ })
})

t.test('deploy and restart fail when no node is alive', async (t) => {
  const members = CLUSTER.members.map((each) => ({ ...each, state: 'unreachable' }))
  for (const command of ['deploy', 'restart']) {
    const outcome = await asked(t, { 'GET /api/cluster': { ...CLUSTER, members } }, [command])
    t.match(outcome, { code: 1, stderr: /no node is alive/ }, command)
  }
})

t.test('a restart names a blocked process, and does not wait for it again', async (t) => {
  let incarnation = 1
  const answers: Answers = {
    'GET /api/cluster': async () => {
      const members = CLUSTER.members.map((each) => ({ ...each, incarnation, draining: false }))
      return { ...CLUSTER, members }
    },
    'GET /api/status': STATUS.map((status) => ({ ...status, ready: true })),
    'POST /api/nodes/{id}/drain': { ...DRAINED, isBlocked: true },
    'POST /api/nodes/{id}/restart': async () => ({ incarnation: ++incarnation }),
    'POST /api/nodes/{id}/deadline': {},
  }
  const { code, stdout, posts } = await asked(t, answers, ['restart', 'n1'])
  t.equal(code, 0)
  t.match(stdout, /^n1 is back .*\n {2}one of its processes did not answer/)
  t.equal(posts.at(-1), '/api/nodes/n1/deadline')
})

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { originOfYear, verdictOf, wholeYear } from '../../docs/results/pages/year.ts'
import { faultsOfRecords } from '../../loadtest/year/background.ts'
import { talking } from '../../loadtest/year/connections.ts'
import { busyPercentBetween, correctedRate, findRate } from '../../loadtest/year/cores.ts'
import { deal, missingOf, resume, type Turn } from '../../loadtest/year/deck.ts'
import { readFigures, setupOf, writeFigures } from '../../loadtest/year/figures.ts'
import { ADDRESS, configOf, filesOfSetUp } from '../../loadtest/year/files.ts'
import { Meter } from '../../loadtest/year/meter.ts'
import { stopTimeoutMsOf } from '../../loadtest/year/unit.ts'
import { Queue } from '../../loadtest/year/upstream.ts'
import {
  type Play,
  PROGRAM_NAMES,
  plannedFailuresOf,
  tableOf,
  titleOf,
  unplayedOf,
} from '../../loadtest/year/year.ts'
import { mapOf } from '../../src/setup/project.ts'
import { until } from '../helpers/until.ts'

const harm = (outageSeconds: number, failed = 0, closed = 0) => ({ outageSeconds, failed, closed })
const play = (round: number, event: Play['event'], harmed: Play['harm'], drawn = ''): Play => {
  return { round, event, drawn, isHealed: true, harm: harmed }
}

t.test('the year weights the mean of each event, and shows the spread of the rounds', async (t) => {
  const plays = [
    play(1, 'push', { rooms: harm(0.5, 0, 8) }),
    play(2, 'push', {}),
    play(1, 'crash', { rooms: harm(1) }),
    play(2, 'crash', { rooms: harm(3) }),
  ]
  t.strictSame(tableOf(plays, ['rooms', 'tcp']), [
    ['event', 'a year', 'rooms', 'tcp'],
    ['push', '100', '0.3; 4', '0'],
    ['crash', '12', '2.0', '0'],
    ['these rows in a year, s', '', '49 (36–62)', '0'],
  ])
})

t.test('a round that lacks a row gives no year of its own', async (t) => {
  const plays = [
    play(1, 'push', { rooms: harm(1) }),
    play(1, 'crash', { rooms: harm(1) }),
    play(2, 'crash', { rooms: harm(3) }),
  ]
  t.equal(tableOf(plays, ['rooms']).at(-1)![2], '124')
})

t.test('the cluster has the members and the settings of init and set-up', async (t) => {
  const hosts = ['10.77.0.1', '10.77.0.2', '10.77.0.3']
  const files = filesOfSetUp(hosts)
  const members = hosts.map((host) => ({ host }))
  t.match(mapOf(files.map), { nodes: members, fronts: members, virtualAddresses: [ADDRESS] })
  const config = JSON.parse(configOf(files, { offer: 1, hasCheck: true }))
  t.match(config, { host: { processes: 'auto' }, listeners: [{ http: '0.0.0.0:80' }] })
  t.strictSame([config.front, config.deploy], [{ shards: 1 }, undefined])
})

const PLAN = {
  seed: 7,
  rounds: 3,
  programs: PROGRAM_NAMES,
  busy: 60,
}
const TURNS = deal(PLAN)
const played = ({ round, event, drawn }: Turn): Play => play(round, event, {}, drawn)

t.test('three rounds deal each sickness once, and each other case at least once', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const turns = deal({ seed, rounds: 3 })
    const casesOf = (wanted: string) => turns.filter(({ event }) => event === wanted).map(titleOf)
    const counts = ['sick', 'crash', 'rollback', 'unchecked'].map(
      (event) => new Set(casesOf(event)).size,
    )
    t.strictSame([casesOf('sick').length, ...counts], [15, 15, 7, 2, 2])
  }
  t.strictSame(deal(PLAN), TURNS, 'the seed repeats the deal')
  t.notSame(deal({ ...PLAN, seed: 8 }).map(titleOf), TURNS.map(titleOf))
})

t.test('the first plays give a year, and no case is repeated before all have come', async (t) => {
  t.strictSame(unplayedOf(TURNS.slice(0, 15).map(played)), [])
  const cases = new Set(TURNS.map(titleOf))
  t.strictSame(new Set(TURNS.slice(0, cases.size).map(titleOf)), cases)
})

t.test('a run goes on with what is missing, and last with a play that has failed', async (t) => {
  const plays = TURNS.slice(0, 20).map(played)
  t.strictSame(resume(TURNS, { plays, faults: [] }), { plays, faults: [], due: TURNS.slice(20) })
  const faults = [`${titleOf(TURNS[20]!)}: the harm outlasts the event`]
  const resumed = resume(TURNS, { plays, faults })
  t.strictSame([titleOf(resumed.due.at(-1)!), resumed.faults], [titleOf(TURNS[20]!), faults])
})

t.test('rows that are measured again lose their plays and their faults', async (t) => {
  const faults = ['push: it fails', 'write 1 to /order/1 is lost']
  t.strictSame(resume(TURNS, { plays: TURNS.map(played), faults }, ['push']), {
    plays: TURNS.filter(({ event }) => event !== 'push').map(played),
    faults: faults.slice(1),
    due: TURNS.filter(({ event }) => event === 'push'),
  })
})

t.test('the file keeps the seed, the plays and the faults, and refuses another plan', async (t) => {
  const file = join(t.testdir(), 'year.json')
  const wanted = { rounds: 3, programs: PROGRAM_NAMES, busy: 60 }
  const seeds = Array.from({ length: 5 }, () => readFigures(file, wanted).plan.seed)
  t.ok(new Set(seeds).size > 1, 'a new file gets a fresh seed')
  const plays = TURNS.slice(0, 2).map(played)
  const setup = setupOf(PLAN, [], ['first'])
  writeFigures(file, plays, { rounds: 3, setup, faults: ['second\nits output'] })
  t.strictSame(readFigures(file, wanted), { plan: PLAN, plays, faults: ['first', 'second'] })
  t.throws(() => readFigures(file, { ...wanted, seed: 8 }), /only with --seed 7/)
  t.throws(() => readFigures(file, { ...wanted, rounds: 1 }), /only with --rounds 3/)
  t.throws(() => readFigures(file, { ...wanted, busy: 85 }), /only with --busy 60/)
  t.throws(() => readFigures(file, { ...wanted, cases: 'host' }), /only without --cases/)
  writeFigures(file, plays, { rounds: 3, setup: { seed: '1' } })
  t.throws(() => readFigures(file, wanted), /older model/)
})

t.test('the page names the commits and what is missing, and needs each row', async (t) => {
  const folder = t.testdir()
  const publish = (turns: Turn[]): string => {
    const file = join(folder, 'year.json')
    const plays = turns.map((turn, i) => {
      return { ...played(turn), commit: i < 2 ? 'aaa' : 'bbb', cpu: 'Z80', isAudited: i > 0 }
    })
    const setup = setupOf(PLAN, missingOf(TURNS, plays), ['push: it fails'])
    writeFigures(file, plays, { rounds: 3, setup })
    const command = 'npm run bench -- year --events push'
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), command }))
    return originOfYear(wholeYear(folder))
  }
  const origin = publish(TURNS.filter(({ event }) => event !== 'calm'))
  t.match(
    origin,
    /--seed 7 --rounds 3 --busy 60.* 2 at commit `aaa` on Z80; \d+ at commit `bbb` on Z80/,
  )
  t.match(origin, /missing: 3 of `calm`.* followed 1 of the plays.* push: it fails/)
  t.notMatch(publish(TURNS), /missing/)
  t.throws(() => publish(TURNS.filter(({ event }) => event !== 'sick')), /lacks rows/)
})

t.test('the page names who misses five nines, and the costliest row of each program', async (t) => {
  const plays = [
    play(1, 'push', { clock: harm(4), tcp: harm(0.1) }),
    play(1, 'crash', { clock: harm(1), tcp: harm(1) }),
  ]
  const [verdict, rows] = verdictOf(plays)
  t.match(verdict, 'more than 315 s: `clock`.')
  t.equal(rows, '- `crash`: 12 s for `tcp`\n- `push`: 400 s for `clock`')
})

t.test('a case that was drawn twice counts once', async (t) => {
  const plays = [
    play(1, 'crash', {}, 'host'),
    play(1, 'crash', {}, 'host'),
    play(1, 'crash', { rooms: harm(3) }, 'front'),
  ]
  t.strictSame(tableOf(plays, ['rooms'])[1], ['crash', '12', '1.5'])
})

t.test('one crash of a front in three hits the holder of the virtual IP', async (t) => {
  const plays = [
    play(1, 'crash', { rooms: harm(6) }, 'front with the address'),
    play(1, 'crash', {}, 'front without the address'),
    play(1, 'crash', {}, 'host'),
  ]
  t.strictSame(tableOf(plays, ['rooms'])[1], ['crash', '12', '1.0'])
})

t.test('a planned event may fail only the published exceptions', async (t) => {
  const all = { 'socket.io': harm(1, 1), streams: harm(1, 2), rooms: harm(1, 1), tcp: harm(1) }
  const counts = (event: Play['event'], drawn = ''): number =>
    plannedFailuresOf(play(1, event, all, drawn)).length
  t.strictSame(
    [counts('backup'), counts('reboot', 'monitor'), counts('secret'), counts('crash')],
    [3, 1, 2, 0],
  )
})

t.test('a late part counts at once, and work that fails counts whole, but only once', async (t) => {
  const meter = new Meter(2, () => {})
  const answer = Promise.withResolvers<void>()
  const measured = meter.measure([0, 0, 600_000, 600_000], (arrived) => {
    arrived()
    return answer.promise
  })
  await until('the second part is late', () => meter.isWaiting)
  t.strictSame(meter.harm, harm(0.125))
  answer.reject(new Error('cut'))
  await measured
  t.strictSame([meter.harm, meter.isWaiting], [harm(0.5, 1), false])
})

t.test('a message that only its sender gets is harm in a room', async (t) => {
  const meter = new Meter(1, () => {})
  const echoes: Parameters<typeof talking>[1] = () => (listener) => {
    listener.open()
    return { send: (text) => queueMicrotask(() => listener.message(`${text} right`)), end() {} }
  }
  const rooms = talking(meter, echoes, true)
  const work = rooms.work(1)
  await new Promise(setImmediate)
  rooms.stop()
  await work
  t.strictSame(meter.harm, harm(1, 1))
})

t.test(
  'a front, a node and the watcher get the time to stop that systemd gives them',
  async (t) => {
    const files = [
      'aries-front@.service',
      'aries-node@.service',
      'postgres/aries-postgres-watcher.service',
    ]
    t.strictSame(files.map(stopTimeoutMsOf), [345_000, 675_000, 90_000])
  },
)

t.test('the busy share counts all cores, and only the time between two readings', async (t) => {
  const core = (user: number, sys: number, idle: number) => {
    return { times: { user, nice: 0, sys, idle, irq: 0 } }
  }
  const before = [core(9_000, 0, 0), core(0, 0, 9_000)]
  t.equal(busyPercentBetween(before, [core(9_800, 200, 0), core(300, 0, 9_700)]), 65)
})

t.test('the rate keeps the cores a little busier than wanted, and has a floor', async (t) => {
  for (const slope of [3, 12, 40]) {
    const busyAt = (rate: number) => Math.min(100, 30 + slope * rate ** 0.8)
    const busy = busyAt(await findRate(85, async (rate) => busyAt(rate)))
    t.ok(busy > 85 && busy <= 91, `${busy} %`)
  }
  t.equal(await findRate(60, async () => 90), 0.5)
  await t.rejects(
    findRate(60, async () => 50),
    /no rate keeps the cores 60 % busy/,
  )
  await t.rejects(
    findRate(85, async (rate) => (rate > 0.5 ? 99 : 50)),
    /no rate keeps the cores 85 % busy/,
    'full cores do not count',
  )
})

t.test('a fast moment of the machine does not lead above a rate that has filled it', async (t) => {
  const readings = [54, 65, 99, 85, 83, 93, 97, 69, 89]
  const rates: number[] = []
  const rate = await findRate(85, async (rate) => readings[rates.push(rate) - 1]!)
  t.ok(rate < rates[readings.indexOf(97)]!, rates.join(', '))
})

t.test('the rate follows a machine whose speed changes', async (t) => {
  for (const base of [35, 55, 80]) {
    const busyAt = (rate: number) => base + 10 * rate
    let rate = 2
    for (let plays = 0; plays < 3; plays++) rate = correctedRate(rate, busyAt(rate), 60)
    t.ok(base > 60 ? rate === 0.5 : busyAt(rate) >= 60 && busyAt(rate) <= 66, `rate ${rate}`)
  }
})

t.test('the audit finds a due time that has run twice, and two clocks at once', async (t) => {
  t.strictSame(faultsOfRecords(['a', 'b'], ['9', '9', '10']), [])
  t.strictSame(faultsOfRecords(['a', 'b', 'a'], ['9', '10', '9', '10', '9']), [
    'the due time a has run twice',
    'the clock 9 ticks beside its successor',
  ])
  t.strictSame(faultsOfRecords([], []), ['the scheduled command has never run'])
})

t.test('the queue spares a consumer that has left, and repeats a job that came back', async (t) => {
  const queue = new Queue()
  const left = new AbortController()
  const nothing = queue.take(left.signal)
  left.abort()
  queue.add('1')
  const { signal } = new AbortController()
  t.strictSame([await nothing, await queue.take(signal)], ['', '1'])
  queue.giveBack('1')
  let again: string | undefined
  void queue.take(signal).then((job) => (again = job))
  await until('the job comes again', () => again !== undefined)
  t.equal(again, '1')
})

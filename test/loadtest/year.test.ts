import t from 'tap'
import { talking } from '../../loadtest/year/connections.ts'
import { Meter } from '../../loadtest/year/meter.ts'
import { type Play, plannedFailuresOf, tableOf } from '../../loadtest/year/year.ts'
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

t.test('a case that was drawn twice counts once', async (t) => {
  const plays = [
    play(1, 'crash', {}, 'host'),
    play(1, 'crash', {}, 'host'),
    play(1, 'crash', { rooms: harm(3) }, 'front'),
  ]
  t.strictSame(tableOf(plays, ['rooms'])[1], ['crash', '12', '1.5'])
})

t.test('a planned event may fail only the published exceptions', async (t) => {
  const all = { 'socket.io': harm(1, 1), streams: harm(1, 2), rooms: harm(1) }
  const counts = (event: Play['event'], drawn = ''): number =>
    plannedFailuresOf(play(1, event, all, drawn)).length
  t.strictSame(
    [counts('backup'), counts('reboot', 'monitor'), counts('reboot', 'primary'), counts('crash')],
    [2, 1, 0, 0],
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

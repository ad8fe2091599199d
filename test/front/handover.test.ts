import { once } from 'node:events'
import t from 'tap'
import { FrontProcess } from '../../src/front/handover/channel.ts'
import { Silence } from '../../src/front/handover/silence.ts'

const CHANNEL = new URL('../../src/front/handover/channel.ts', import.meta.url)
const MESSAGE = {
  names: new Map([['a', [['::1']]]]),
  ids: new Set(['map']),
  keys: Buffer.from([0, 255]),
  numbers: [Number.NaN, Number.NEGATIVE_INFINITY, 0.1],
  absent: undefined,
  list: ['undefined', null],
}
const ECHO = `import { tellParent, unpack } from '${CHANNEL}'
  process.once('message', (message) => tellParent(unpack(message)))
  tellParent({ type: 'began' })`

t.test('the channel to a new process carries all values', async (t) => {
  const command = { file: process.execPath, args: ['--input-type=module', '-e', ECHO] }
  const child = new FrontProcess(command, ['ignore', 'ignore', 'inherit', 'ipc'], {})
  t.teardown(() => child.kill('SIGKILL'))
  t.match(await once(child, 'message'), [{ type: 'began' }])
  child.send(MESSAGE)
  t.strictSame((await once(child, 'message'))[0], MESSAGE)
})

t.test(
  'a silent main thread is a hang after two minutes, or after 10 s if a shard is silent, too',
  async (t) => {
    const secondsToHang = (pulsing: readonly number[]): number => {
      const silence = new Silence()
      for (const shard of [0, 1]) silence.onPulse(shard)
      let seconds = 0
      for (; !silence.isHang(true) && seconds < 1_000; seconds++) {
        silence.onTick(1_000)
        for (const shard of pulsing) silence.onPulse(shard)
      }
      return seconds
    }
    t.same([[0, 1], [0], []].map(secondsToHang), [121, 11, 11])
  },
)

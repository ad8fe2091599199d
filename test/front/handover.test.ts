import { spawn } from 'node:child_process'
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
const ECHOES = {
  json: `import { tellParent, unpack } from '${CHANNEL}'
    process.once('message', (message) => tellParent(unpack(message)))
    tellParent({ type: 'began' })`,
  advanced: `process.once('message', (message) => process.send(message))
    process.send({ type: 'began' })`,
}

for (const [format, script] of Object.entries(ECHOES)) {
  t.test(`a process that needs the format "${format}" gets all values`, async (t) => {
    let used: string | undefined
    const child = new FrontProcess(({ serialization, env }) => {
      used = serialization
      const args = ['--input-type=module', '-e', script]
      return spawn(process.execPath, args, {
        serialization,
        env,
        stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      })
    })
    t.teardown(() => child.kill('SIGKILL'))
    t.match(await once(child, 'message'), [{ type: 'began' }])
    child.send(MESSAGE)
    t.strictSame([used, (await once(child, 'message'))[0]], [format, MESSAGE])
  })
}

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

import { openSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { record, recordRunning } from '../../src/host/worker/turns/flight-recorder.ts'
import type { Mail } from '../../src/host/worker/turns/mailbox.ts'
import { currentTurn, Turn } from '../../src/host/worker/turns/turn.ts'

t.test('a file that takes nothing costs the record, and not the process', async (t) => {
  record(realWorld.clock, openSync(import.meta.filename, 'r'), 60_000)
  const turn = currentTurn.run(new Turn({} as Mail, 'room/a', 0, 'exclusive'), () => {
    recordRunning()
    return sleep(5, 'ran')
  })
  t.equal(await turn, 'ran')
})

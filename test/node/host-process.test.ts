/** The order in which a node handles the messages of a host. */

import { setImmediate as turn } from 'node:timers/promises'
import t from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { CodeImages } from '../../src/node/processes/code-images.ts'
import { HostProcess } from '../../src/node/processes/host-process.ts'
import { log } from '../helpers/log.ts'

const id = { class: 'counter', key: 'a' }
const ANSWER = { type: 'done', call: 1 }
const goneAs = (why: string) => ({ type: 'gone', id, why })

/** Opens the worker in a host whose messages arrive in these reads. Returns the events, and whether the worker is open. */
async function opening(...reads: object[][]): Promise<unknown[]> {
  const seen: unknown[] = []
  const events = { arrived: () => seen.push('arrived'), gone: () => seen.push('gone') }
  const init = { setup: { host: 1, classes: [] }, memoryMb: 100 }
  const deps = { log, world: realWorld, images: new CodeImages(() => 0) }
  const host = new HostProcess(deps as never, init as never, events as never)
  host.port = 1
  void host.open({ id, epoch: 1 } as never).then((isOpen) => seen.push(isOpen))
  for (const read of reads) {
    for (const message of read) host.ipc.receive(message)
    await turn()
  }
  return seen
}

t.test('a worker that leaves right after it has opened does not stay on the list', async (t) => {
  t.same(await opening([ANSWER], [goneAs('closed')]), [true, 'gone'])
  t.same(await opening([ANSWER, goneAs('closed')]), ['arrived', 'gone', false])
})

t.test('a worker is open although its older instance has left', async (t) => {
  t.same(await opening([goneAs('fenced'), ANSWER]), ['gone', true])
})

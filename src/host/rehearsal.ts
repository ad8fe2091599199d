/**
 * Lets a spare host practise a failover. In a process that has not served any requests, the code
 * still has to be read and compiled. That takes 100 ms of CPU time and more, exactly while all
 * requests of the dead host are waiting. So a second host in the same process opens workers from
 * the same store and serves requests to them. Nothing is written, because the store does not know
 * these workers.
 */

import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { entryUrl } from '../base/child-process.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { Tokens } from '../base/keys.ts'
import { Port } from '../base/port.ts'
import { sleep } from '../base/world.ts'
import { nodeTransport } from '../net/node-transport.ts'
import type { Store } from '../store/store.ts'
import { HEADER } from '../wire/headers.ts'
import { Links } from '../wire/links.ts'
import type { HostSetup } from './control/child-ipc.ts'
import type { ServedToHost } from './control/control-loop.ts'
import { Host, type HostDeps } from './host.ts'

const WORKERS = 20
/** Requests per worker. V8 optimizes a function after about a hundred calls. */
const REQUESTS = 5
/** A spare has time, and the other hosts on the machine are serving clients. */
const PAUSE_MS = 100
const CLASS = 'rehearsal'
const FILE = fileURLToPath(entryUrl('host/rehearsal-worker.ts'))
const BODY = 'x'.repeat(100)

/** Resolves when the rehearsal is over. `setup` is that of the spare host. */
export async function rehearse(
  deps: Pick<HostDeps, 'store' | 'clock' | 'log'>,
  setup: HostSetup,
): Promise<void> {
  const [like] = setup.classes
  if (!like) return
  const toHost: Port<Host['methods']> = new Port({
    postMessage: (message) => controlLoop.receive(message),
  })
  const controlLoop = new Port<ServedToHost>({ postMessage: toHost.receive })
  const ready = Promise.withResolvers<{ port: number }>()
  toHost.serve({ ready: ready.resolve })
  const file = { ...like[1], file: FILE, standby: 0 }
  const host = new Host(
    { ...deps, store: unowned(deps.store), controlLoop },
    { ...setup, bind: '127.0.0.1', ports: undefined, classes: [[CLASS, file]] },
  )
  await host.start()
  try {
    const { port } = await ready.promise
    for (let key = 0; key < WORKERS; key++) {
      const id = { class: CLASS, key: `${key}` }
      await toHost.call('open', { id, epoch: 1 }).catch(() => undefined)
      await ask(port, id, setup.tokens.tokens[0])
      await sleep(deps.clock, PAUSE_MS)
    }
  } finally {
    await host.stop()
  }
}

/** Sends requests to a worker, every second one with an idempotency key. */
async function ask(port: number, id: WorkerId, token: string | undefined): Promise<void> {
  const auth = token === undefined ? '' : `${HEADER.auth}: ${token}\r\n`
  const fields = `host: ${CLASS}\r\n${HEADER.worker}: ${formatWorkerId(id)}\r\n${HEADER.epoch}: 1\r\n${auth}`
  const socket = new Links(nodeTransport, new Tokens()).connect({
    host: '127.0.0.1',
    port,
  })
  try {
    await once(socket, 'connect')
    for (let i = 0; i < REQUESTS; i++) {
      const key = i % 2 === 0 ? '' : `idempotency-key: ${i}\r\n`
      const head = `POST / HTTP/1.1\r\n${fields}${key}content-length: ${BODY.length}\r\n\r\n`
      socket.write(head + BODY)
      await once(socket, 'data')
    }
  } finally {
    socket.destroy()
  }
}

/** A store that seems to know the workers. The host uses only these two methods. */
function unowned(store: Store): Store {
  const stage: Pick<Store, 'load' | 'commit'> = {
    load: async (id) => {
      await store.load(id)
      return { epoch: 1, seq: 0, version: 1, sections: [] }
    },
    commit: async (node, incarnation, records) => {
      // Epoch 0 is never owned, so the store refuses these commits for any worker name.
      await store.commit(
        node,
        incarnation,
        records.map((record) => ({ ...record, epoch: 0 })),
      )
      return records.map(() => 'ok')
    },
  }
  return stage as Store
}

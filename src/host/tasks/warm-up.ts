/** Requests that a pool sends to a task of its own, so that its threads have compiled the way of a request. */
import { once } from 'node:events'
import { Agent, request } from 'node:http'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { fileURLToPath } from 'node:url'
import { entryUrl } from '../../base/child-process.ts'
import { HEADER } from '../../wire/headers.ts'

/** No module has this name. */
export const WARM_UP_TASK = [
  'aries/warm-up',
  fileURLToPath(entryUrl('host/tasks/warm-up-task.ts')),
] as const
/** All run alone, as the first requests of every task do. */
const REQUESTS_PER_CONNECTION = 10
const HOST = '127.0.0.1'

interface WarmUpInit {
  readonly accept: (socket: Socket) => void
  readonly connections: number
  readonly token: string | undefined
}

/** A failure only leaves the pool cold. */
export async function sendWarmUpRequests({
  accept,
  connections,
  token = '',
}: WarmUpInit): Promise<void> {
  const server = createServer({ pauseOnConnect: true }, accept).listen(0, HOST)
  const listening = once(server, 'listening')
  const agent = new Agent({ keepAlive: true })
  const headers = { [HEADER.task]: WARM_UP_TASK[0], [HEADER.auth]: token }
  const send = async (): Promise<void> => {
    await listening
    const { port } = server.address() as AddressInfo
    for (let i = 0; i < REQUESTS_PER_CONNECTION; i++) {
      const [response] = await once(
        request({ host: HOST, port, method: 'POST', headers, agent }).end('{}'),
        'response',
      )
      await once(response.resume(), 'end')
    }
  }
  await Promise.allSettled(Array.from({ length: connections }, send))
  agent.destroy()
  server.close()
}

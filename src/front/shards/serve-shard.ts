import { isMainThread, type MessagePort } from 'node:worker_threads'
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { openTransport } from '../../net/ring/transport.ts'
import { Shard } from './shard.ts'
import type { FromShard, ShardSetup, ToShard } from './shard-ipc.ts'

/** Runs a shard that receives the messages of its front at `port`. Closes the port when the shard has ended. */
export async function serveShard(
  deps: { readonly port: MessagePort; readonly log: Logger },
  setup: ShardSetup,
): Promise<void> {
  const { port } = deps
  const log = deps.log.child({ shard: setup.shard })
  const post = (message: FromShard): void => port.postMessage(message)
  try {
    const transport = await openTransport(setup.config.front.sockets, setup.resources)
    const shard = new Shard({ log, post, transport }, setup)
    if (!isMainThread) process.once('exit', () => shard.threadEnds())
    port.on('message', (message: ToShard) => {
      if (message.type === 'stop') void shard.stop(message).finally(() => port.close())
      else shard.handle(message)
    })
    await shard.start()
    post({ type: 'done', call: 0 })
  } catch (thrown) {
    post({ type: 'failed', call: 0, error: toAriesError(thrown).toBody() })
    port.close()
  }
}

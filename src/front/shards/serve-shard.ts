import { isMainThread, type MessagePort } from 'node:worker_threads'
import { toAriesError } from '../../base/errors.ts'
import { shareFileCallsAmong } from '../../base/file-calls.ts'
import { reportLimitsTo } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { shareMemoryAmong } from '../../base/memory-budget.ts'
import { Port } from '../../base/port.ts'
import { openTransport } from '../../net/ring/transport.ts'
import { awaitErrorPages } from '../../route/options/error-pages.ts'
import { startPulses } from '../handover/pulse.ts'
import { returnIdleMemory } from './idle-memory.ts'
import { Shard } from './shard.ts'
import type { ServedToShard, ShardSetup, StopTerms, WarmUpOrder } from './shard-ipc.ts'
import { warmUp } from './warm-up.ts'

/** So many real requests end a warm-up, which would only delay them. Health checks are fewer. */
const BUSY_REQUESTS = 100

export type ShardMethods = Shard['methods'] & { stop(terms: StopTerms): void }

/** Runs a shard that receives the messages of its front at `port`. Closes the port when the shard has ended. */
export async function serveShard(
  deps: { readonly port: MessagePort; readonly log: Logger },
  setup: ShardSetup,
): Promise<void> {
  const { port } = deps
  const log = deps.log.child({ shard: setup.shard })
  const mainThread = new Port<ServedToShard>(port)
  if (!isMainThread) reportLimitsTo((counted) => mainThread.tell('limit', counted))
  shareMemoryAmong(setup.shardCount)
  if (!isMainThread) shareFileCallsAmong(setup.shardCount)
  try {
    const transport = await openTransport(setup.config.front.sockets, setup.resources)
    const shard = new Shard({ log, mainThread, transport }, setup)
    if (!isMainThread) returnIdleMemory(() => shard.connections)
    let isStopping = false
    let warming: Promise<void> | undefined
    const warm = async (order: WarmUpOrder): Promise<void> => {
      warming = warmUp(
        { log, transport, isOver: () => isStopping || shard.requests > BUSY_REQUESTS },
        setup,
        order,
      )
      await warming
      mainThread.tell('warm')
    }
    const stop = (terms: StopTerms): void => {
      isStopping = true
      void Promise.all([shard.stop(terms), warming]).finally(() => port.close())
    }
    const config: ShardMethods['config'] = async (params) => {
      await shard.methods.config(params)
      await awaitErrorPages()
    }
    mainThread.serve<ShardMethods>({ ...shard.methods, config, stop })
    port.on('message', mainThread.receive)
    if (setup.warmUp?.isFirst) await warm(setup.warmUp)
    await awaitErrorPages()
    if (isStopping) return
    await shard.start()
    startPulses(setup.shard)
    mainThread.tell('started')
    if (setup.warmUp?.isFirst === false) await warm(setup.warmUp)
  } catch (thrown) {
    mainThread.tell('failed', { error: toAriesError(thrown).toBody() })
    port.close()
  }
}

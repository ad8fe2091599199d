import { AriesError, toAriesError } from '../../base/errors.ts'
import { tellParent, unpack } from './channel.ts'
import {
  type FromPredecessor,
  type FromSuccessor,
  type Inheritance,
  type InheritedAddresses,
  SUCCESSOR_ENV,
} from './handover.ts'
import { KeeperPipe } from './keeper-pipe.ts'
import { IS_SUPERVISED } from './supervised.ts'

/** A process that replaces its parent. The parent's side is `Predecessor`. */
export class Successor {
  /** Undefined under `--supervise`, where the keeper is the parent and relays the messages. */
  readonly keeper: KeeperPipe | undefined

  /** `onKeeperGone`: the process that was started first has ended. */
  constructor(onKeeperGone: () => void) {
    this.keeper = IS_SUPERVISED ? undefined : new KeeperPipe(onKeeperGone)
  }

  /** Gets the sockets and the state of the parent. */
  async inherit(): Promise<Inheritance> {
    const message = await this.#request({ type: 'began' })
    if (message.type === 'inheritance') return message.inheritance
    throw new AriesError(
      'ARIES_E_INTERNAL',
      'the previous front process did not hand over its listeners',
    )
  }

  /** Reports that the shards accept clients. Resolves when the parent has closed its ports. */
  async serving(): Promise<InheritedAddresses | undefined> {
    const message = await this.#request({ type: 'serving' })
    return message.type === 'ports' ? message.addresses : undefined
  }

  /** Reports that the handover is complete. */
  async complete(): Promise<void> {
    await this.keeper?.say({ type: 'serves', pid: process.pid })
    send({ type: 'complete' })
    process.channel?.unref()
  }

  /** Reports that another process has replaced this one. */
  replaced(): void {
    send({ type: 'replaced' })
  }

  async ends(code: number): Promise<void> {
    await this.keeper?.say({ type: 'ends', code })
    if (this.keeper && process.connected) process.disconnect!()
  }

  #request(message: FromSuccessor): Promise<FromPredecessor> {
    return new Promise((resolve, reject) => {
      const onDisconnect = (): void => {
        reject(
          new AriesError(
            'ARIES_E_INTERNAL',
            'the previous front process has ended before the handover was complete',
          ),
        )
      }
      process.channel?.ref()
      process.once('disconnect', onDisconnect)
      process.once('message', (answer) => {
        process.off('disconnect', onDisconnect)
        resolve(unpack(answer))
      })
      send(message)
    })
  }
}

/** Reports to the parent why this process cannot replace it. */
export function cannotSucceed(thrown: unknown): void {
  if (isSuccessor()) send({ type: 'failed', error: toAriesError(thrown).toBody() })
}

function send(message: FromSuccessor): void {
  void tellParent(message)
}

/** Whether this process was started to replace its parent. */
export function isSuccessor(): boolean {
  return process.env[SUCCESSOR_ENV] !== undefined
}

/** Mail that the host creates for a worker. */
import type { AriesError } from '../../../base/errors.ts'
import type { OwnerAddress } from '../../../wire/headers.ts'
import type { Worker } from '../../../worker/worker.ts'
import type { Mail, Mailbox } from './mailbox.ts'
import type { Output } from './turn.ts'

/** Does nothing but what `handlers` do. */
export class InternalMail implements Mail {
  readonly arrivedMs: number
  readonly abandoned = false
  readonly inOutage: Mail['inOutage'] = 'waits'

  constructor(arrivedMs: number, handlers?: Partial<Mail>) {
    this.arrivedMs = arrivedMs
    if (handlers) Object.assign(this, handlers)
  }

  run(_instance: Worker): unknown {
    return undefined
  }

  succeed(): void {}
  fail(_error: AriesError): void {}
  moved(_owner: OwnerAddress): void {}
}

/** Roughly the memory of a message that waits, without its data. */
const MESSAGE_BYTES = 256

/** Messages that a worker sends to its clients outside of a turn, for example in a timer. */
export class OutboundMessagesMail extends InternalMail {
  override readonly inOutage = 'runs'
  readonly #messages: { readonly send: () => void; readonly discard: (() => void) | undefined }[] =
    []
  #dataBytes = 0
  #lastData: string | Uint8Array | undefined

  get bytes(): number {
    return this.#dataBytes + this.#messages.length * MESSAGE_BYTES
  }

  /** `discard` is called if the turn fails. */
  add(send: () => void, discard?: () => void): void {
    this.#messages.push({ send, discard })
  }

  /** Sends the output of a turn that is about to be withdrawn. */
  repeat(output: Output): void {
    if (!output.again) return
    this.#dataBytes += output.heldBytes ?? 0
    this.add(output.again())
  }

  /** Counts the data of a message. Keep the result in its place, so that a broadcast is in memory once. */
  keep<T extends string | Uint8Array>(data: T): T {
    if (data !== this.#lastData) {
      this.#lastData = data
      this.#dataBytes += data.length
    }
    return this.#lastData as T
  }

  override run(): void {
    // From now on the data is counted as output.
    this.#dataBytes = 0
    for (const { send } of this.#messages.splice(0)) send()
  }

  override fail(): void {
    for (const { discard } of this.#messages) discard?.()
  }
}

/** Calls `start` before the first event of an interleaving worker, which waits and fails with it. */
export function startBeforeEvent(event: Mail, mailbox: Mailbox): Mail {
  let hasFailed = false
  return new InternalMail(event.arrivedMs, {
    requestId: event.requestId,
    undone: () => {
      // The event may no longer be in the mailbox: it has timed out, or the worker was dropped.
      hasFailed = mailbox.takeMatching((mail) => mail === event).length > 0
      if (hasFailed) event.undone?.()
    },
    fail: (error) => {
      if (hasFailed) event.fail(error)
    },
  })
}

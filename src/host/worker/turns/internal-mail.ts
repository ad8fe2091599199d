/** Mail that the host creates for a worker. */
import type { AriesError } from '../../../base/errors.ts'
import type { OwnerAddress } from '../../../wire/headers.ts'
import type { Worker } from '../../../worker/worker.ts'
import type { Mail, Mailbox } from './mailbox.ts'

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

/** Messages that a worker sends to its clients outside of a turn, for example in a timer. */
export class OutboundMessagesMail extends InternalMail {
  override readonly inOutage = 'runs'
  readonly #messages: { readonly send: () => void; readonly discard: (() => void) | undefined }[] =
    []

  /** `discard` is called if the turn fails. */
  add(send: () => void, discard?: () => void): void {
    this.#messages.push({ send, discard })
  }

  override run(): void {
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

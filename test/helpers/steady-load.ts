import { setTimeout as sleep } from 'node:timers/promises'
import type { Teardown } from './teardown.ts'

/** Clients that each send a request again and again, until the test ends. They give up after two seconds. */
export function keepAsking(
  t: Teardown,
  requests: readonly ((signal: AbortSignal) => Promise<unknown>)[],
  pauseMs = 400,
): void {
  let isOver = false
  const clients = requests.map(async (send, i) => {
    await sleep((i * pauseMs) / requests.length)
    while (!isOver) {
      await send(AbortSignal.timeout(2_000)).catch(() => undefined)
      await sleep(pauseMs)
    }
  })
  t.teardown(async () => {
    isOver = true
    await Promise.all(clients)
  })
}

/** An engine behind a port of HTTP/2 with prior knowledge. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import type { Test } from 'tap'
import type { Planner } from '../../../src/front/plan/plan.ts'
import { type EngineInit, type Front, startFront } from '../forward/harness.ts'

/** As `startFront`; `h2`: a port that takes HTTP/2 beside HTTP/1. */
export async function startH2(
  t: Test,
  plan: Planner['plan'],
  init: Partial<EngineInit> = {},
): Promise<Front & { h2: number }> {
  const front = await startFront(t, plan, init)
  const server = createServer((socket) => front.engine.accept(socket, true))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return { ...front, h2: (server.address() as AddressInfo).port }
}

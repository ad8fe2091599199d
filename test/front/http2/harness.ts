import { createServer } from 'node:net'
import type { Test } from 'tap'
import type { Planner } from '../../../src/front/plan/plan.ts'
import { listen } from '../../helpers/servers.ts'
import { type EngineInit, type Front, startFront } from '../forward/harness.ts'

/** As `startFront`; `h2`: a port that takes HTTP/2 beside HTTP/1. */
export async function startH2(
  t: Test,
  plan: Planner['plan'],
  init: Partial<EngineInit> = {},
): Promise<Front & { h2: number }> {
  const front = await startFront(t, plan, init)
  const server = createServer((socket) => front.engine.accept(socket, true))
  return { ...front, h2: (await listen(t, server)).port }
}

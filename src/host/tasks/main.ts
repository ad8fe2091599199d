/**
 * Entry point of the pool process. Its node sets it up, monitors and stops it over the IPC channel.
 * It exits when the channel closes, so it never outlives its node.
 */

import { dieWithParent, PARENT } from '../../base/child-process.ts'
import { collectAtRest } from '../../base/garbage.ts'
import { reportLimitsTo } from '../../base/limits.ts'
import { restorePipedStreams } from '../../base/log-output.ts'
import { addToEnvironment, type Values } from '../../base/project-variables.ts'
import { realWorld } from '../../base/world.ts'
import { DEV } from '../../config/running.ts'
import type { PoolSetup } from '../control/child-ipc.ts'
import { childLog } from '../control/child-log.ts'
import { controlLoopPort, type ServedToPool } from '../control/control-loop.ts'
import { Pool } from './pool.ts'

restorePipedStreams()
const controlLoop = controlLoopPort<ServedToPool>(PARENT, realWorld.clock)
reportLimitsTo((counted) => controlLoop.tell('limit', counted))
let pool: Pool | undefined
let isStopping = false

async function stop(): Promise<void> {
  if (isStopping) return
  isStopping = true
  await pool?.stop()
  process.exit(0)
}

const processMethods = {
  setup: ({ setup, variables }: { setup: PoolSetup; variables?: Values }) => {
    addToEnvironment(variables)
    pool = new Pool({ log: childLog('pool', setup), controlLoop }, setup)
    void pool.start()
    if (process.env[DEV] === '1') collectAtRest()
  },
  shutdown: stop,
}

export type PoolMethods = typeof processMethods & Pool['methods']

controlLoop.serve(processMethods)
process.on('message', controlLoop.receive)
dieWithParent()
// Ctrl-C sends the signal to the whole process group. The node decides the order in which processes
// end.
process.on('SIGINT', () => {})
process.on('SIGTERM', () => void (pool && stop()))

/** The programs of the child processes' entry modules, without the real process around them. */

import { toAriesError } from '../../../src/base/errors.ts'
import type { Logger } from '../../../src/base/log.ts'
import { Port } from '../../../src/base/port.ts'
import { randomInt, realWorld } from '../../../src/base/world.ts'
import { Shard } from '../../../src/front/shards/shard.ts'
import type { ServedToShard, ShardSetup, StopTerms } from '../../../src/front/shards/shard-ipc.ts'
import type { HostSetup } from '../../../src/host/control/child-ipc.ts'
import { controlLoopPort, type ServedToHost } from '../../../src/host/control/control-loop.ts'
import { Host } from '../../../src/host/host.ts'
import { WorkerTable } from '../../../src/host/worker/worker-table.ts'
import { nodeTransport } from '../../../src/net/node-transport.ts'
import { Lease } from '../../../src/node/ownership/lease.ts'
import { Mover } from '../../../src/node/placement/mover.ts'
import { Hosts } from '../../../src/node/processes/hosts.ts'
import type { Store } from '../../../src/store/store.ts'
import type { Program } from '../runtime/children.ts'
import { currentProcess, type VirtualProcess } from '../runtime/process.ts'

export interface ProgramDeps {
  readonly log: (name: string) => Logger
  readonly store: (by: VirtualProcess) => Store
}

/** Any port works, because no task is requested. */
const POOL_PORT = 1

/**
 * Selects the program by the path of the entry module: `host/main`, `tasks/main` or `shard-thread`.
 */
export function programOf(c: ProgramDeps, entry: string): Program {
  if (/\/host\/main\.\w+$/.test(entry)) return hostProgram(c)
  if (/\/tasks\/main\.\w+$/.test(entry)) return poolProgram
  if (/\/shard-thread\.\w+$/.test(entry)) return shardProgram(c)
  throw new Error(`the simulation knows no program ${entry}`)
}

/** The system closes the files of a process that was killed. All simulated hosts are in one process. */
const { add } = WorkerTable.prototype
WorkerTable.prototype.add = function addUntilDeath(...worker) {
  const added = add.apply(this, worker)
  currentProcess()!.onDeath(() => void added.retire())
  return added
}

/** A run is too short for the balancing of hosts. So a worker often changes its host before it changes its node. */
const hostsOfNodes = new WeakMap<VirtualProcess, Hosts>()
const { start } = Hosts.prototype
Hosts.prototype.start = function startKnown() {
  hostsOfNodes.set(currentProcess()!, this)
  return start.call(this)
}
const { move } = Mover.prototype
Mover.prototype.move = async function moveTwice(id, ...rest) {
  const siblings = hostsOfNodes.get(currentProcess()!)?.siblings() ?? []
  if (siblings.length > 1) {
    const sibling = siblings[randomInt(realWorld.random, siblings.length)]!
    await this.moveInto(sibling, id, 'rebalance').catch(() => undefined)
  }
  return move.call(this, id, ...rest)
}

/** A script lets a node resign at a moment of its choice, which a verdict would not keep. */
export const leasesOfNodes = new WeakMap<VirtualProcess, Lease>()
const { start: startLease } = Lease.prototype
Lease.prototype.start = function startKnown() {
  leasesOfNodes.set(currentProcess()!, this)
  return startLease.call(this)
}

function hostProgram(c: ProgramDeps): Program {
  return {
    start(self, reply) {
      const { clock } = realWorld
      const controlLoop = controlLoopPort<ServedToHost>({ postMessage: reply }, clock)
      let host: Host | undefined
      controlLoop.serve({
        setup: ({ setup }: { setup: HostSetup }) => {
          host = new Host(
            { store: c.store(self), clock, log: c.log(self.name), controlLoop },
            setup,
          )
          void host.start()
        },
        shutdown: () => host?.stop().then(() => self.kill()),
      })
      return controlLoop.receive
    },
  }
}

const poolProgram: Program = {
  start(self, reply) {
    return (message) => {
      const { type, call } = message as { type: string; call: number }
      if (type === 'setup') reply({ type: 'ready', port: POOL_PORT })
      else if (type === 'responses') reply({ type: 'done', call, result: 0 })
      else if (type === 'shutdown') self.kill()
    }
  },
}

function shardProgram(c: ProgramDeps): Program {
  return {
    start(self, reply) {
      const mainThread = new Port<ServedToShard>({ postMessage: reply })
      let isSetUp = false
      return (message) => {
        if (isSetUp) return mainThread.receive(message)
        isSetUp = true
        const deps = { log: c.log(`${self.name}/shard`), mainThread, transport: nodeTransport }
        const shard = new Shard(deps, message as ShardSetup)
        mainThread.serve({ ...shard.methods, stop: (terms: StopTerms) => shard.stop(terms) })
        shard.start().then(
          () => mainThread.tell('started'),
          (error: unknown) => mainThread.tell('failed', { error: toAriesError(error).toBody() }),
        )
      }
    },
  }
}

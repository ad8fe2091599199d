/** The production copies of a node, on a model of the processes of one pinned command with `stop-first`. */
import { realWorld } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import { Copies } from '../../../src/node/commands/copies.ts'
import type { CopyEvents, CopyStart } from '../../../src/node/commands/relay/relay-ipc.ts'
import { PinGuard } from '../../../src/node/deploy/pin-guard.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import type { PushWorld } from './world.ts'

const START_MS_MAX = 1_000
const STOP_MS_MAX = 8_000

interface Member {
  readonly id: string
  readonly process: VirtualProcess
  readonly config: Config | undefined
  readonly peers: unknown
  gossiped(): unknown
}

export function copiesOf(world: PushWorld, member: Member): Copies {
  const { clocks, random, say, violate } = world
  const { id: node, peers } = member
  const { clock } = realWorld
  const own = new Map<string, CopyEvents>()
  member.process.onDeath(() => {
    for (const id of own.keys()) clocks.running.delete(id)
  })
  const runner = {
    usageOf: () => undefined,
    start({ id, config }: CopyStart, events: CopyEvents): void {
      const name = `${config.name} on ${node}`
      const [other] = clocks.running.values()
      if (other && (!clocks.mayOverlap || other.node === node))
        violate(`P11 ${name} starts beside ${other.name} on ${other.node}`)
      say(`${name} starts`)
      clocks.running.set(id, { name: config.name, node })
      own.set(id, events)
      setTimeout(() => events.ready({ id, host: node } as never), random.next() * START_MS_MAX)
    },
    stop(id: string): void {
      const end = (): void => {
        say(`the copy on ${node} has ended`)
        clocks.running.delete(id)
        own.get(id)!.gone({ id })
      }
      setTimeout(end, random.next() ** 2 * STOP_MS_MAX)
    },
  }
  const gossip = { members: () => member.gossiped() }
  const otherNameOf = (name: string) => copies.all.findLast((code) => code.name === name)?.otherName
  const guard = new PinGuard({ runner, peers, member: { gossip }, clock } as never, {
    node,
    otherNameOf,
  })
  const log = { child: () => log, info() {}, warn() {}, error() {} }
  const finishTime = { endOf: (sinceMs: number) => sinceMs + 300_000, deadlineOf: () => undefined }
  const deps = { runner: guard, clock, log, finishTime, onCut() {}, untilAnswer: async () => true }
  const config = () => member.config!
  const copies: Copies = new Copies(deps as never, {
    node,
    isDev: false,
    config,
    standing: () => 'good',
  })
  copies.start()
  return copies
}

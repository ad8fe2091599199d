/** What the parts of the area `copies` share. */
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { MemberState } from '../../../src/gossip/types.ts'
import type { CopyEvents, CopyStart } from '../../../src/node/commands/relay/relay-ipc.ts'
import type { CopiesQuestion, CopyList } from '../../../src/wire/copies.ts'
import type { Network } from '../pushes/network.ts'
import type { VirtualProcess } from '../runtime/process.ts'

export const COMMAND = 'web'
export const RESPONSE_TIMEOUT_MS = 60_000

/** What programs and fronts need of a node. */
export interface NodeModel {
  readonly id: string
  readonly process: VirtualProcess
  answer(question: CopiesQuestion): Promise<CopyList>
  checkSignal(program: Program): void
}

export interface Program {
  readonly name: string
  readonly node: NodeModel
  readonly start: CopyStart
  readonly events: CopyEvents
  /** The front of each response that runs. */
  readonly responses: Set<{ readonly front: string }>
  /** The fronts that had to be done with it when it got its signal. */
  doneFronts: readonly string[]
  /** Set while it answers nothing. `report`: for less than the time limit. `queue`, `download`: for longer, with signs of work. */
  silence?:
    | { readonly kind: 'hang' | 'report' | 'queue' | 'download'; readonly sinceMs: number }
    | undefined
  state: 'starting' | 'ready' | 'ending' | 'gone'
}

export interface CopyWorld<Node extends NodeModel = NodeModel> {
  readonly clock: VirtualClock
  readonly random: Random
  readonly network: Network
  /** The latest process of each node, and what gossip says of it. */
  readonly nodes: Map<string, Node>
  readonly states: Map<string, MemberState>
  /** By the id of the copy. */
  readonly programs: Map<string, Program>
  readonly finishTimeoutMs: number
  /** The seed has no faults. */
  readonly isQuiet: boolean
  hasFaults: boolean
  say(text: string): void
  count(what: string): void
  violate(text: string): void
}

/** The line of its command is its name. A release whose name ends with `!` never becomes ready. */
export function releaseOf(name: string, lifecycle: string, copies: number): Config {
  const command = { name: COMMAND, command: name, cwd: '/', lifecycle, copies, startTimeoutMs: 1 }
  const commands = new Map([[COMMAND, command]])
  return {
    codeRelease: name,
    commands,
    routes: [{ upstreams: [], program: { name: COMMAND } }],
    front: { responseTimeoutMs: RESPONSE_TIMEOUT_MS },
    health: {},
    listeners: [],
    keys: [],
    jobs: { output: '/jobs' },
  } as unknown as Config
}

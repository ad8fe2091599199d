/** The control loop's side of the relay, which is started with the first copy. */
import { entryUrl } from '../../base/child-process.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { World } from '../../base/world.ts'
import type { PrintedLine } from '../../wire/printed.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import type { GroupUsage } from '../jobs/keeper/process-group.ts'
import { Child } from '../processes/child.ts'
import type { RelayMethods } from './relay/main.ts'
import type { CopyEvents, CopyStart, RelaySetup, ServedToRelay } from './relay/relay-ipc.ts'

const SHUTDOWN_MS = 1_000

interface RelayProcessDeps {
  readonly log: Logger
  readonly world: World
  readonly setup: () => RelaySetup
  readonly onPrinted: (lines: readonly PrintedLine[]) => void
}

/** Runs the processes of copies. */
export type CopyRunner = Pick<RelayProcess, 'port' | 'usageOf' | 'start' | 'stop'>

export class RelayProcess {
  readonly #deps: RelayProcessDeps
  readonly #copies = new Map<string, CopyEvents>()
  #child: Child<RelayMethods> | undefined
  #usages: ReadonlyMap<string, GroupUsage> = new Map()
  #restarts = 0

  constructor(deps: RelayProcessDeps) {
    this.#deps = deps
  }

  get port(): number {
    return this.#child?.port ?? 0
  }

  get infos(): ProcessInfo[] {
    const { pid = 0, port = 0 } = this.#child ?? {}
    return pid === 0 ? [] : [{ role: 'relay', pid, port, generation: 1, restarts: this.#restarts }]
  }

  usageOf(id: string): GroupUsage | undefined {
    return this.#usages.get(id)
  }

  /** `events.gone` always follows, but never during this call. */
  start(copy: CopyStart, events: CopyEvents): void {
    this.#copies.set(copy.id, events)
    this.#child ??= this.#startChild()
    this.#child.tell('start', { copy })
  }

  stop(id: string): void {
    this.#child?.tell('stop', { id })
  }

  async setTokens(tokens: MemberCredentials): Promise<void> {
    await this.#child?.ipc.call('tokens', { tokens }).catch(() => undefined)
  }

  /** Ends the relay, and with it every remaining copy. */
  async close(): Promise<void> {
    await this.#child?.stop(SHUTDOWN_MS)
  }

  #startChild(): Child<RelayMethods> {
    const child = new Child<RelayMethods>(this.#deps, {
      role: 'relay',
      entry: entryUrl('node/commands/relay/main.ts'),
      detached: true,
      setup: this.#deps.setup(),
      onExit: (how) => this.#onExit(how),
    })
    // `onExit` reports a start that has failed.
    const listening = child.start().catch(() => undefined)
    const of = (id: string): CopyEvents | undefined => this.#copies.get(id)
    // A copy may be ready before the relay listens, and fronts need both ports. The order of events stays.
    const later =
      <P extends { id: string }>(handle: (params: P) => void) =>
      (params: P): void =>
        void listening.then(() => handle(params))
    child.ipc.serve<Omit<ServedToRelay, 'ready'>>({
      started: later((params) => of(params.id)?.started(params)),
      delayed: later((params) => of(params.id)?.delayed(params)),
      'copy-ready': later((params) => of(params.id)?.ready(params)),
      open: later((params) => of(params.id)?.open(params)),
      failed: later((params) => of(params.id)?.failed(params)),
      gone: later(({ id }) => this.#onGone(id)),
      usage: ({ usages }) => {
        this.#usages = usages
      },
      printed: ({ lines }) => this.#deps.onPrinted(lines),
      limit: addLimitCount,
    })
    return child
  }

  #onGone(id: string): void {
    const events = this.#copies.get(id)
    this.#copies.delete(id)
    events?.gone({ id })
  }

  /** The guards of the relay kill its copies. */
  #onExit(relayEnd: string): void {
    this.#child = undefined
    this.#restarts++
    const how = `was killed because the relay process of the node ${relayEnd}; see the log of the node`
    for (const [id, events] of Array.from(this.#copies)) {
      events.failed({ id, end: { how, output: '', wasKilled: true } })
      this.#onGone(id)
    }
  }
}

/**
 * Holds back the start of a pinned copy with `stop-first` while a node outside its `pin` has a copy of the program. The node
 * asks the others itself, so this also holds in an undo, and for a node that catches up alone. A command with a
 * `count` has claims instead, and needs this only in the change that gives it `count: 1`.
 */
import { type Clock, sleep } from '../../base/world.ts'
import type { Member } from '../../member/member.ts'
import type { CopyInfo } from '../../wire/copies.ts'
import type { Peers } from '../../wire/peers.ts'
import type { CopyEvents, CopyStart } from '../commands/relay/relay-ipc.ts'
import type { CopyRunner } from '../commands/relay-process.ts'

const POLL_MS = 200
const CALL_TIMEOUT_MS = 2_000
/** A node that gossips, but has answered no call for this long, counts as dead. */
const SILENT_MS = 15_000
const WAITS = 'waits for the end of the copy on '

interface PinGuardDeps {
  readonly runner: CopyRunner
  readonly peers: Pick<Peers, 'call'>
  readonly member: Pick<Member, 'gossip'>
  readonly clock: Clock
}

interface PinGuardInit {
  readonly node: string
  /** The name that the command has before or after a rename. */
  readonly otherNameOf: (name: string) => string | undefined
}

export class PinGuard implements CopyRunner {
  readonly #deps: PinGuardDeps
  readonly #init: PinGuardInit
  /** By the id of the copy. */
  readonly #held = new Map<string, CopyEvents>()

  constructor(deps: PinGuardDeps, init: PinGuardInit) {
    this.#deps = deps
    this.#init = init
  }

  get port(): number {
    return this.#deps.runner.port
  }

  usageOf(id: string): ReturnType<CopyRunner['usageOf']> {
    return this.#deps.runner.usageOf(id)
  }

  start(start: CopyStart, events: CopyEvents): void {
    const { lifecycle, pin, count } = start.config
    const isGuarded =
      count === undefined ? lifecycle === 'stop-first' && pin : start.followsUncounted
    if (isGuarded) void this.#startAlone(start, events)
    else this.#deps.runner.start(start, events)
  }

  stop(id: string): void {
    const events = this.#held.get(id)
    this.#held.delete(id)
    if (events) this.#deps.clock.after(0, () => events.gone({ id }))
    else this.#deps.runner.stop(id)
  }

  kill(id: string, how: string): void {
    this.#deps.runner.kill(id, how)
  }

  async #startAlone(start: CopyStart, events: CopyEvents): Promise<void> {
    const { clock, runner } = this.#deps
    const { id, config, startTimeoutMs } = start
    this.#held.set(id, events)
    const beganMs = clock.nowMs()
    const heardMs = new Map<string, number>()
    for (; ; await sleep(clock, POLL_MS)) {
      const others = await this.#copiesElsewhere(config, heardMs)
      if (!this.#held.has(id)) return
      if (others.length === 0) break
      events.delayed({ id, why: WAITS + others.map(({ node }) => node).join(', ') })
      // A copy that has been told to end has time limits of its own.
      const staying = others.find(({ state }) => state !== 'finishing' && state !== 'stopping')
      if (!staying || clock.nowMs() - beganMs < startTimeoutMs) continue
      const how = `has not started, because ${staying.node} keeps its copy, and \`stop-first\` allows only one; stop ${staying.node}, or let it take part in the change`
      events.failed({ id, end: { how, output: '', wasKilled: false } })
      this.stop(id)
      return
    }
    this.#held.delete(id)
    runner.start(start, events)
  }

  /** `heardMs`: since when each node has been silent. */
  async #copiesElsewhere(
    { name, pin, count }: CopyStart['config'],
    heardMs: Map<string, number>,
  ): Promise<{ node: string; state?: CopyInfo['state'] }[]> {
    const { peers, member, clock } = this.#deps
    const names = [name, this.#init.otherNameOf(name)]
    const asked = member.gossip.members().filter(({ id, role, state, boot }) => {
      // Just after its start, a node has not heard of the others.
      const mayRun = state === 'alive' || state === 'suspect' || boot === 0
      return (
        role === 'node' &&
        mayRun &&
        id !== this.#init.node &&
        (count !== undefined || !pin!.includes(id))
      )
    })
    const answers = asked.map(async ({ id: node, state }) => {
      const lastMs = heardMs.getOrInsert(node, clock.nowMs())
      const status = await peers
        .call(node, 'status', {}, { timeoutMs: CALL_TIMEOUT_MS })
        .catch(() => undefined)
      if (!status)
        return state !== 'unreachable' && clock.nowMs() - lastMs < SILENT_MS ? [{ node }] : []
      heardMs.set(node, clock.nowMs())
      const copy = status.copies?.find(
        (each) => names.includes(each.command) && !this.#yields(node, each),
      )
      return copy ? [{ node, state: copy.state }] : []
    })
    return (await Promise.all(answers)).flat()
  }

  /** Of two nodes that wait for each other, the one with the lower id starts. */
  #yields(node: string, { delay }: CopyInfo): boolean {
    const own = this.#init.node
    return (
      node > own &&
      delay?.startsWith(WAITS) === true &&
      delay.slice(WAITS.length).split(', ').includes(own)
    )
  }
}

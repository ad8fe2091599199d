/** One process of a front: the production `NodeCopies`, and a model of its shards. */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { randomInt, realWorld } from '../../../src/base/world.ts'
import { type CopyServer, NO_COPIES } from '../../../src/front/copies/known-copies.ts'
import { NodeCopies } from '../../../src/front/copies/node-copies.ts'
import type { KnownMember } from '../../../src/gossip/types.ts'
import { type CopiesQuestion, type CopyWork, LONG_RESPONSE_MS } from '../../../src/wire/copies.ts'
import { noTurns } from '../../../src/wire/trial.ts'
import { VirtualProcess } from '../runtime/process.ts'
import type { CopyWorld } from './world.ts'

const COPY_WAIT = { maxMs: 60_000, pollMs: 250 }

class Shard {
  readonly process: VirtualProcess
  known = NO_COPIES
  /** With the requests that wait for a copy. */
  requests = 0
  readonly #world: CopyWorld
  readonly #front: string
  readonly #answering = new Set<string>()
  readonly #responses = new Set<{ front: string; copy: string; sentMs: number }>()

  constructor(world: CopyWorld, front: string) {
    this.#world = world
    this.#front = front
    this.process = new VirtualProcess(world.clock, front, front)
  }

  get servers(): CopyServer[] {
    return [...this.known.servers.values()].flat()
  }

  /** The responses of a copy that the front has given up are cut. */
  prune(): void {
    const ids = this.servers.map(({ copy }) => copy.id)
    for (const response of this.#responses) if (!ids.includes(response.copy)) this.#end(response)
  }

  count(ids: readonly string[]): Record<string, CopyWork> {
    const longMs = this.#world.clock.nowMs() - LONG_RESPONSE_MS
    const workAt = (id: string): CopyWork => {
      const all = [...this.#responses].filter(({ copy }) => copy === id)
      const long = all.filter(({ sentMs }) => sentMs <= longMs).length
      const { silence } = this.#world.programs.get(id)!
      const movingMs =
        silence?.kind === 'download' ? this.#world.clock.nowMs() - silence.sinceMs : 0
      const hasAnswered = this.#answering.delete(id)
      return { running: all.length, long, turns: noTurns(), hasAnswered, movingMs }
    }
    return Object.fromEntries(ids.map((id) => [id, workAt(id)]))
  }

  request(durationMs: number, waitedMs = 0): void {
    const { clock, random, programs, violate, count, isQuiet } = this.#world
    const open = this.servers.filter(({ copy }) => !copy.isClosing)
    const weighted = open.filter(({ copy }) => copy.weight > 0)
    const choices = weighted.length > 0 ? weighted : open
    const copy = choices[randomInt(random, choices.length)]?.copy.id
    const later = (ms: number, then: () => void): void => {
      this.requests++
      setTimeout(() => {
        this.requests--
        then()
      }, ms)
    }
    if (!copy && this.known.awaited.length > 0 && waitedMs < COPY_WAIT.maxMs) {
      later(COPY_WAIT.pollMs, () => this.request(durationMs, waitedMs + COPY_WAIT.pollMs))
      return
    }
    const program = copy === undefined ? undefined : programs.get(copy)
    if (program?.doneFronts.includes(this.#front))
      violate(`C2 ${this.#front} sends to ${program.name} after its signal`)
    count(program?.state === 'ready' ? 'served' : 'refused')
    if (program?.state !== 'ready') {
      if (isQuiet) violate(`C7 ${this.#front} refuses a request after ${waitedMs} ms`)
      return
    }
    const response = { front: this.#front, copy: copy!, sentMs: clock.nowMs() }
    if (!program.silence) this.#answering.add(copy!)
    this.#responses.add(response)
    program.responses.add(response)
    later(durationMs, () => this.#end(response))
  }

  #end(response: { front: string; copy: string; sentMs: number }): void {
    this.#responses.delete(response)
    this.#world.programs.get(response.copy)!.responses.delete(response)
  }
}

export class SimFront {
  readonly id: string
  readonly process: VirtualProcess
  readonly shards: readonly Shard[]
  readonly copies: NodeCopies
  state: 'starting' | 'serving' | 'replaced' = 'starting'

  constructor(world: CopyWorld, id: string) {
    const { clock, network, nodes, states } = world
    this.id = id
    this.process = new VirtualProcess(clock, id, id)
    this.shards = [new Shard(world, id), new Shard(world, id)]
    const member = (node: string): KnownMember =>
      ({ id: node, role: 'node', host: '127.0.0.1', boot: 1, state: states.get(node) }) as never
    const tell = (shard: Shard, work: () => void): void =>
      void clock.after(1, () => shard.process.run(work))
    const call = (
      node: string,
      _: string,
      question: CopiesQuestion,
      options: { timeoutMs: number },
    ) => network.call(node, () => nodes.get(node)!.answer(question), options.timeoutMs)
    Object.assign(crypto, { randomUUID: () => id })
    syncBuiltinESMExports()
    this.copies = new NodeCopies({
      membership: { member, members: () => [...states.keys()].map(member) },
      peers: { call } as never,
      clock: realWorld.clock,
      onChange: (known) => {
        for (const shard of this.shards) tell(shard, () => Object.assign(shard, { known }).prune())
      },
      count: (ids) =>
        this.shards.map((shard) => {
          const { promise, resolve } = Promise.withResolvers<Record<string, CopyWork>>()
          tell(shard, () => {
            const work = shard.count(ids)
            this.process.run(() => resolve(work))
          })
          return promise
        }),
      unhealthy: () => new Set(),
    })
  }

  get threads(): VirtualProcess[] {
    return [this.process, ...this.shards.map(({ process }) => process)]
  }

  kill(): void {
    for (const thread of this.threads) thread.kill()
    for (const shard of this.shards) Object.assign(shard, { known: NO_COPIES }).prune()
  }
}

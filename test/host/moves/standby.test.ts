import t from 'tap'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import { Digest } from '../../../src/host/moves/protocol/digest.ts'
import { type FeedMessage, feedMessage, Standby } from '../../../src/host/moves/protocol/standby.ts'

const NAMES = 'a b c d e f g h'.split(' ')
const SEEDS = 2_000
const STEPS = 60

type State = Map<string, number>
type Message = Parameters<typeof feedMessage>[0]

/** The message as the owner sends it. `sent`: the digest of its copy. */
function fed(sent: Digest, message: Message, committedSeq = 4): FeedMessage {
  if (message.type !== 'copied') sent.apply(message)
  return feedMessage(message, 1, { committedSeq, version: 2 }, sent)
}

/** An owner, its store and its standby, with a queue of messages between the two. */
class Pair {
  readonly standby = new Standby({ worker: 'c/k', epoch: 3 })
  readonly #random: Random
  readonly #state: State
  /** What the store has after each turn. */
  readonly #history: State[] = []
  readonly #wire: FeedMessage[] = []
  readonly #sent = new Digest()
  #isLive = false
  #toCopy = [...NAMES]
  #seq = 0
  committed = 0

  constructor(seed: number) {
    this.#random = seededRandom(seed)
    this.#state = new Map(NAMES.filter(() => this.#random.next() < 0.5).map((name) => [name, 1]))
    this.#history.push(new Map(this.#state))
  }

  step(): void {
    const draw = this.#random.next()
    if (draw < 0.35) this.#turn()
    else if (draw < 0.55) this.#copy()
    else if (draw < 0.75) this.committed = Math.min(this.#seq, this.committed + 1)
    else this.deliver(1 + Math.floor(this.#random.next() * 4))
  }

  /** Undefined, or why the standby gave up. */
  deliver(count: number): void {
    for (const message of this.#wire.splice(0, count)) {
      const why = this.standby.handle(message)
      if (why !== undefined) throw new Error(why)
    }
  }

  settle(): void {
    while (!this.#isLive) this.#copy()
    this.committed = this.#seq
    this.deliver(Number.POSITIVE_INFINITY)
  }

  /** The state at hand for the turn that the store has, beside what the store has. */
  failover(): { found: State | undefined; wanted: State } {
    const state = this.standby.stateAt(3, this.committed)
    const found = state && new Map(Array.from(state.sections, ([name, value]) => [name, value[0]!]))
    return { found, wanted: this.#history[this.committed]! }
  }

  #send(message: Message): void {
    this.#wire.push(fed(this.#sent, message, this.committed))
  }

  #turn(): void {
    const set = NAMES.filter(() => this.#random.next() < 0.2)
    const remove = NAMES.filter(
      (name) => !set.includes(name) && this.#state.has(name) && this.#random.next() < 0.1,
    )
    this.#seq++
    for (const name of set) this.#state.set(name, Math.floor(this.#random.next() * 256))
    for (const name of remove) this.#state.delete(name)
    this.#history.push(new Map(this.#state))
    const changes = { set: set.map((name) => this.#section(name)), remove }
    this.#send({ type: 'changes', seq: this.#seq, ...changes })
  }

  #copy(): void {
    if (this.#isLive) return
    const name = this.#toCopy.shift()
    this.#isLive = name === undefined
    if (name === undefined) this.#send({ type: 'copied', seq: this.#seq })
    else if (this.#state.has(name) && !this.#sent.has(name)) {
      this.#send({ type: 'sections', seq: this.#seq, set: [this.#section(name)] })
    }
  }

  #section(name: string): { name: string; value: Uint8Array } {
    return { name, value: Uint8Array.of(this.#state.get(name)!) }
  }
}

t.test('a standby has the exact state of the store, or is not used', async (t) => {
  let used = 0
  for (let seed = 1; seed <= SEEDS; seed++) {
    const pair = new Pair(seed)
    try {
      for (let step = 0; step < STEPS; step++) pair.step()
      const { found, wanted } = pair.failover()
      if (!found) continue
      used++
      if (!sameState(found, wanted)) throw new Error('another state than the store has')
    } catch (error) {
      t.fail(`seed ${seed}: ${(error as Error).message}`)
      return
    }
  }
  t.ok(used > SEEDS / 10, `${used} failovers found their state at hand`)
})

t.test('a standby that got all committed changes has the exact state', async (t) => {
  const missed: number[] = []
  for (let seed = 1; seed <= 200; seed++) {
    const pair = new Pair(seed)
    for (let step = 0; step < STEPS; step++) pair.step()
    pair.settle()
    const { found, wanted } = pair.failover()
    if (!found || !sameState(found, wanted)) missed.push(seed)
  }
  t.same(missed, [])
})

t.test('a standby that is behind or of another epoch is not used', async (t) => {
  const sent = new Digest()
  const standby = new Standby({ worker: 'c/k', epoch: 3 })
  t.equal(standby.handle(fed(sent, { type: 'copied', seq: 4 })), undefined)
  t.same(standby.stateAt(3, 4), { sections: new Map(), version: 2 })
  t.equal(standby.stateAt(4, 4), undefined, 'another epoch')
  t.equal(standby.stateAt(3, 5), undefined, 'a turn that it has not heard of')
  const late = fed(sent, { type: 'changes', seq: 6, set: [], remove: [] })
  t.match(standby.handle(late), /turn 6 came after turn 4/)
})

t.test('a copy that differs is found by its digest', async (t) => {
  const sent = new Digest()
  const standby = new Standby({ worker: 'c/k', epoch: 3 })
  sent.set('a', Uint8Array.of(1))
  t.match(standby.handle(fed(sent, { type: 'copied', seq: 4 })), /not the state after turn 4/)
})

function sameState(a: State, b: State): boolean {
  return a.size === b.size && [...a].every(([name, value]) => b.get(name) === value)
}

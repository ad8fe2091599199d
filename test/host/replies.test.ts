import t from 'tap'
import { randomInt, seededRandom } from '../../src/base/world.ts'
import type { KeptReply } from '../../src/host/http/server-exchange.ts'
import { Replies } from '../../src/host/worker/turns/replies.ts'
import { SectionState } from '../../src/worker/state.ts'

const reply = (atMs: number, body = `at ${atMs}`): KeptReply => ({
  fingerprint: 'f',
  atMs,
  status: 200,
  headers: [['content-type', 'text/plain']],
  body: Buffer.from(body),
})

/** A worker that is opened again and again. */
class Kept {
  readonly #limits: { keysMax: number; ageMs: number }
  state = new SectionState()
  replies: Replies

  constructor(keysMax = 1_000, ageMs = 60_000) {
    this.#limits = { keysMax, ageMs }
    this.replies = new Replies(this.state, this.#limits)
  }

  keep(key: string, kept: KeptReply, counts = true): void {
    this.state.beginTurn()
    this.replies.keep(key, kept)
    if (counts) this.state.endTurn()
    else {
      this.state.rollBack()
      this.replies.undone()
    }
  }

  erase(nowMs: number): void {
    this.state.beginTurn()
    this.replies.erase(nowMs)
    this.state.endTurn()
  }

  reopen(): void {
    this.state = new SectionState(this.state.sections)
    this.replies = new Replies(this.state, this.#limits)
  }
}

t.test('a thousand replies are few sections, and as few when ten thousand came', async (t) => {
  const kept = new Kept()
  for (let i = 0; i < 1_000; i++) kept.keep(`key ${i}`, reply(i))
  const { size } = kept.state.sections
  t.ok(size < 100, `${size} sections`)
  for (let i = 1_000; i < 10_000; i++) kept.keep(`key ${i}`, reply(i))
  t.ok(kept.state.sections.size <= size + 10, `${kept.state.sections.size} sections`)
  kept.reopen()
  t.same(kept.replies.get('key 9000', 9_999), reply(9_000))
  t.equal(kept.replies.get('key 8999', 9_999), undefined)
})

t.test('a large reply is not written again with others', async (t) => {
  const kept = new Kept()
  const large = 'x'.repeat(60_000)
  kept.keep('large', reply(1, large))
  for (let i = 0; i < 100; i++) kept.keep(`${i}`, reply(2))
  const sizes = [...kept.state.sections.values()].map(({ length }) => length)
  t.equal(sizes.filter((bytes) => bytes > 2_000).length, 1)
  t.equal(String(kept.replies.get('large', 2)?.body), large)
})

t.test('each key has the reply that counts, after random requests', async (t) => {
  for (let seed = 1; seed <= 50; seed++) {
    const random = seededRandom(seed)
    const [keysMax, ageMs] = [1 + randomInt(random, 60), 50 + randomInt(random, 500)]
    const kept = new Kept(keysMax, ageMs)
    /** Oldest first. */
    let model: { key: string; reply: KeptReply }[] = []
    let nowMs = 0
    for (let step = 0; step < 500; step++) {
      nowMs += randomInt(random, 10)
      const key = `k${randomInt(random, 100)}`
      const expected = model.find((each) => each.key === key && nowMs - each.reply.atMs <= ageMs)
      const found = kept.replies.get(key, nowMs)
      if (
        found?.atMs !== expected?.reply.atMs ||
        String(found?.body) !== String(expected?.reply.body)
      ) {
        t.fail(`seed ${seed}, step ${step}: ${key} has another reply`)
        return
      }
      if (found !== undefined) continue
      const given = reply(nowMs, 'x'.repeat(randomInt(random, 700)))
      const counts = randomInt(random, 4) > 0
      kept.keep(key, given, counts)
      if (counts) {
        model = [...model.filter((each) => each.key !== key), { key, reply: given }].slice(-keysMax)
      }
      if (randomInt(random, 10) === 0) kept.reopen()
      if (randomInt(random, 50) > 0) continue
      nowMs += 1_000 + randomInt(random, ageMs)
      kept.erase(nowMs)
    }
  }
  t.pass('50 seeds')
})

t.test('a reply that was stored without its sender counts for every user', async (t) => {
  const kept = new Kept()
  const holder = { user: 'ann', credentials: '' }
  kept.keep('old', reply(1))
  kept.keep('new', { ...reply(2), holder })
  kept.reopen()
  t.same(kept.replies.get('old', 3, 'bob'), reply(1))
  t.equal(kept.replies.get('new', 3, 'bob'), undefined)
  t.match(kept.replies.get('new', 3), { holder }, 'a request without a name must not run again')
})

t.test('erases an expired reply from a page that has others', async (t) => {
  const kept = new Kept(1_000, 2_000)
  kept.keep('old', reply(0, 'expired'))
  kept.keep('new', reply(2_000))
  kept.erase(kept.replies.eraseMs!)
  t.notMatch(Buffer.concat([...kept.state.sections.values()]).toString(), 'expired')
  t.same(kept.replies.get('new', 3_000), reply(2_000))
  kept.erase(kept.replies.eraseMs!)
  t.same([kept.state.sections.size, kept.replies.eraseMs], [0, undefined])
})

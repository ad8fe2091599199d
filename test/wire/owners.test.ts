/** Questions for the owner of a worker, and which owner is tried next. */

import t from 'tap'
import { type AriesError, errorBody } from '../../src/base/errors.ts'
import { Tokens } from '../../src/base/keys.ts'
import { realWorld } from '../../src/base/world.ts'
import type { OwnerAddress } from '../../src/wire/headers.ts'
import { Links } from '../../src/wire/links.ts'
import {
  AnswerDecoder,
  answerLine,
  OwnerCalls,
  QUESTIONS_MAX,
  questionsIn,
} from '../../src/wire/owner-questions.ts'
import { type FailedAttempt, OwnerSearch } from '../../src/wire/owner-search.ts'
import { Owners } from '../../src/wire/owners.ts'
import { rawOrigin } from '../helpers/raw-socket.ts'
import { transport } from '../helpers/transport.ts'

const owner = { node: 'n1', host: '127.0.0.1', port: 4_711, epoch: 3 }

t.test('answers can arrive in any order and in pieces', async (t) => {
  const error = errorBody('ARIES_E_NO_TARGET', 'no node can take zähler/ä now')
  const bytes = Buffer.from(answerLine(1, error) + answerLine(0, owner))
  for (let cut = 0; cut <= bytes.length; cut++) {
    const decoder = new AnswerDecoder(2)
    const answers = [bytes.subarray(0, cut), bytes.subarray(cut)].flatMap((b) => decoder.push(b))
    t.match(
      answers.map(([n]) => n),
      [1, 0],
    )
    const [[, refused], [, found]] = answers as [[number, AriesError], [number, unknown]]
    if (refused.message !== error.error.message) t.fail(`cut at ${cut}: ${refused.message}`)
    t.match(refused, { code: 'ARIES_E_NO_TARGET' })
    t.same(found, owner)
  }
})

t.test('refuses unexpected and malformed answers', async (t) => {
  for (const line of [
    answerLine(2, owner),
    answerLine(-1, owner),
    answerLine(0, owner) + answerLine(0, owner),
    answerLine(0, { ...owner, port: -1 }),
    '[0]\n',
    '{}\n',
    'x\n',
  ]) {
    t.throws(() => new AnswerDecoder(2).push(Buffer.from(line)), Error, line)
  }
  const decoder = new AnswerDecoder(1)
  t.throws(() => {
    for (let i = 0; i < 10; i++) decoder.push(Buffer.alloc(64 * 1024, 'x'))
  }, /too long/)
})

t.test('refuses invalid questions', async (t) => {
  const question = { class: 'counter', key: 'a' }
  t.same(questionsIn({ questions: [question] }), [question])
  const many = Array.from({ length: QUESTIONS_MAX + 1 }, () => question)
  for (const questions of [undefined, {}, [], [1], [{ class: 'counter' }], many]) {
    t.throws(() => questionsIn({ questions }), { code: 'ARIES_E_BAD_REQUEST' })
  }
})

t.test('gives up a question to a dead node that was not sent yet', async (t) => {
  const { port, connections } = await rawOrigin(t)
  const calls = new OwnerCalls({ links: new Links(transport, new Tokens()), connectTimeoutMs: 500 })
  t.teardown(() => calls.close())
  const node = { id: 'n1', host: '127.0.0.1', dataPort: port }
  const late = calls.ask(node, { class: 'counter', key: 'a' })
  calls.nodeDown('n1')
  await t.rejects(late, { name: 'AbortError' })
  t.notOk(connections.some(({ bytes }) => bytes > 0))
})

const ownerAt = (node: string, epoch: number): OwnerAddress => ({
  node,
  host: '127.0.0.1',
  port: 1,
  epoch,
})
const [A1, B1, B2, C3] = [ownerAt('a', 1), ownerAt('b', 1), ownerAt('b', 2), ownerAt('c', 3)]
const TIMEOUT_MS = 1_000

/** Each step is a failure, its time, and what follows. */
type Step = readonly [atMs: number, failed: FailedAttempt, next: string]

const CASES: readonly (readonly [name: string, ...steps: Step[]])[] = [
  [
    'an owner that fails with the request is a suspect',
    [0, { owner: A1, how: 'lost' }, 'ask about a after 0'],
  ],
  [
    'so is one that does not own the worker and names no other',
    [0, { owner: A1, how: 'not-owner' }, 'ask about a after 0'],
  ],
  [
    'a worker that left this process has no suspect',
    [0, { owner: undefined, how: 'not-owner' }, 'ask about nobody after 0'],
  ],
  [
    'after a worker in this process, any owner is newer',
    [0, { owner: undefined, how: 'not-owner', namedOwner: A1 }, 'use a'],
  ],
  [
    'an older owner is not used',
    [0, { owner: B2, how: 'not-owner', namedOwner: A1 }, 'ask about b after 0'],
  ],
  [
    'owners that name each other are not followed in circles',
    [0, { owner: A1, how: 'not-owner', namedOwner: B2 }, 'use b'],
    [1, { owner: B2, how: 'not-owner', namedOwner: A1 }, 'ask about b after 0'],
    [2, { owner: A1, how: 'not-owner', namedOwner: B2 }, 'ask about a after 25'],
    [27, { owner: B1, how: 'not-owner', namedOwner: B2 }, 'ask about b after 50'],
  ],
  [
    'pauses grow up to a limit, and a newer owner ends them',
    [0, { owner: A1, how: 'unsent' }, 'ask about a after 0'],
    [1, { owner: A1, how: 'unsent' }, 'ask about a after 25'],
    [2, { owner: A1, how: 'lost' }, 'ask about a after 50'],
    [3, { owner: A1, how: 'unsent' }, 'ask about a after 100'],
    [4, { owner: A1, how: 'unsent' }, 'ask about a after 200'],
    [5, { owner: A1, how: 'unsent' }, 'ask about a after 400'],
    [6, { owner: A1, how: 'unsent' }, 'ask about a after 500'],
    [7, { owner: A1, how: 'not-owner', namedOwner: B2 }, 'use b'],
    [8, { owner: B2, how: 'unsent' }, 'ask about b after 0'],
  ],
  [
    'the time without an owner is limited',
    [0, { owner: A1, how: 'unsent' }, 'ask about a after 0'],
    [1_000, { owner: A1, how: 'not-owner' }, 'ask about a after 25'],
    [1_001, { owner: A1, how: 'unsent' }, 'give up'],
  ],
  [
    'the time at an owner that moves or fails does not count',
    [0, { owner: A1, how: 'unsent' }, 'ask about a after 0'],
    [5_000, { owner: A1, how: 'not-owner', namedOwner: B2 }, 'use b'],
    [10_000, { owner: B2, how: 'not-owner', namedOwner: C3 }, 'use c'],
    [15_000, { owner: C3, how: 'not-owner' }, 'ask about c after 0'],
    [20_000, { owner: C3, how: 'lost' }, 'ask about c after 25'],
    [21_001, { owner: C3, how: 'unsent' }, 'give up'],
  ],
]

for (const [name, ...steps] of CASES) {
  t.test(name, async (t) => {
    let [nowMs, pauseMs, done] = [0, 0, '']
    const search = new OwnerSearch(
      {
        clock: { ...realWorld.clock, nowMs: () => nowMs },
        learn: (_, { node }) => {
          done = `use ${node}`
        },
        pause: async (ms) => {
          pauseMs = ms
        },
        resolve: async (_, suspect) => {
          done ||= `ask about ${suspect?.node ?? 'nobody'} after ${pauseMs}`
          return owner
        },
      },
      { class: 'counter', key: 'a' },
    )
    for (const [atMs, failed, expected] of steps) {
      ;[nowMs, pauseMs, done] = [atMs, 0, '']
      t.equal((await search.next(failed, TIMEOUT_MS)) ? done : 'give up', expected)
    }
  })
}

t.test('the number of cached owners is exact', async (t) => {
  const owners = new Owners(
    { world: realWorld, resolve: async () => owner },
    { waitingMax: 1, timeoutMs: 1, settings: { waitingMax: '', timeoutMs: '' } },
  )
  for (let i = 0; i < 99_000; i++) owners.learn(`room/${i}`, owner)
  t.equal(owners.stats().owners, 99_000)
})

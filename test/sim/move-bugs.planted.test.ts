import t from 'tap'
import { BUGS, OUTAGE_BUGS } from './bugs.ts'
import { findAll } from './find-bug.ts'

// Some are found after a thousand seeds and more.
const timeout = 3_600_000
t.setTimeout(timeout)

t.test('the simulation finds every bug', { timeout }, async (t) => {
  await findAll(t, BUGS, { area: 'move', report: /^I\d+ / })
})

t.test('the simulation finds a wrong release', { timeout }, async (t) => {
  const bug = {
    name: 'nothing wakes a released worker for its alarm',
    file: 'node/ownership/releases.ts',
    in: 'Releases.#forget',
    instead: `async (original, host) =>
      (await original(host)).map((release) => ({ ...release, wakeMs: undefined }))`,
  }
  await findAll(t, [bug], { area: 'release', report: /^I8 / })
})

t.test('the simulation finds wrong rules for an outage', { timeout }, async (t) => {
  await findAll(t, OUTAGE_BUGS, { area: 'outage', report: /^I\d+ /, seedsMax: 300 })
})

const SCRIPTED_BUGS = {
  'failed-wake': {
    name: 'a wake that fails forgets the sessions',
    file: 'host/sessions/asleep-sessions.ts',
    in: 'AsleepSessions.unlink',
    instead: '(original, worker) => this.take(worker)',
  },
  'unheard-drain': {
    name: 'a forced drain does not wait for the end of the lease',
    file: 'node/ownership/forced-drain.ts',
    in: 'ForcedDrain.#endIncarnation',
    instead: '(_original, { id, incarnation }) => this.#deps.store.evict(id, incarnation)',
  },
  'resigned-node': {
    name: 'a sick node frees its workers in the store while its hosts still answer reads',
    file: 'node/ownership/lease.ts',
    in: 'Lease.resign',
    instead: '() => void this.#deps.store.leave(this.#init.node, this.#incarnation)',
  },
  'late-messages': {
    name: 'messages that waited too long are handled again for each other',
    file: 'host/worker/sessions/session-inbox.ts',
    in: 'MessageMail.fail',
    instead: `(original, error) => {
      const round = this.#round
      this.#round = this.#inbox.round
      this.#inbox.retry = () => setTimeout(() => this.#inbox.resume(), RETRY_MS)
      original(error)
      this.#round = round
    }`,
  },
  'late-move': {
    name: 'a move overlooks that its worker sleeps at the target',
    file: 'host/moves/move-target.ts',
    in: 'MoveTarget.#open',
    instead: `(original, effect) => {
      this.#deps.table.asleep = () => undefined
      original(effect)
      delete this.#deps.table.asleep
    }`,
  },
}
for (const [area, bug] of Object.entries(SCRIPTED_BUGS)) {
  t.test(`the script ${area} finds its bug at once`, (t) =>
    findAll(t, [bug], { area, report: /^I\d+ /, seedsMax: 1 }),
  )
}

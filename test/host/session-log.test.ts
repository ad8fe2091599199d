import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import type { CarriedWebSocket } from '../../src/host/worker/sessions/carried.ts'
import type {
  ChangesSessions,
  Data,
  LoggedSession,
  TurnEvents,
} from '../../src/host/worker/sessions/session-events.ts'
import { SessionLog } from '../../src/host/worker/sessions/session-log.ts'
import { type Output, Turn } from '../../src/host/worker/turns/turn.ts'
import { SectionState } from '../../src/worker/state.ts'

/** What a host knows of a session. `all` has every message of the worker to the client. */
class Guest implements LoggedSession {
  readonly url: string
  attached = { protocol: '', data: undefined, tags: [] as readonly string[] }
  accepted = false
  inSeq = 0
  all: Data[] = []
  acked = 0

  constructor(name: string) {
    this.url = `/${name}`
  }

  carry(): CarriedWebSocket {
    const outbox = this.all.map((data, i) => ({ n: i + 1, data })).slice(this.acked)
    const front = { front: 'f', shard: 0, boot: 1 }
    const { url: sid, url, inSeq, attached } = this
    return { sid, url, front, inSeq, outSeq: this.all.length, outbox, ...attached }
  }
}

/** A worker whose turns are committed at once, and whose outputs are released later. */
class Room {
  readonly state = new SectionState()
  readonly log = new SessionLog()
  /** The state of each session after the last committed turn, whatever was released. */
  readonly committed = new Map<Guest, { inSeq: number; all: Data[]; tags: readonly string[] }>()
  readonly #held: Output[][] = []

  turn(report: (events: TurnEvents) => void, then: () => void, fails = false): void {
    const mail = { report } as ChangesSessions as unknown as Turn['mail']
    const turn = new Turn(mail, 'room/r', 0, 'exclusive')
    turn.outputs.push({ release: then, undo: () => undefined })
    const { outputs } = turn
    this.state.beginTurn()
    const accepted = this.log.write(turn, this.state)
    if (fails) {
      this.state.rollBack()
      turn.undo()
      return
    }
    this.state.endTurn()
    accepted()
    this.#held.push(outputs)
  }

  release(): void {
    for (const output of this.#held.shift() ?? []) output.release()
  }

  get held(): number {
    return this.#held.length
  }
}

t.test('the log describes the sessions after each turn', async (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    const { next: random } = seededRandom(seed)
    const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)]!
    const room = new Room()
    const { committed } = room
    let count = 0
    let longest = 0
    for (let step = 0; step < 400; step++) {
      const guests = [...committed.keys()]
      const guest = pick(guests)
      const what = random()
      const fails = random() < 0.1
      // A session has moved to another front.
      if (seed % 2 === 0 && random() < 0.2) room.log.outdate()
      if (guests.length < 3 || what < 0.05) {
        const opened = new Guest(`${count++}`)
        const open = (events: TurnEvents): void => {
          events.opened.push(opened)
          events.sent.set(opened, ['welcome'])
        }
        const then = (): void => {
          opened.accepted = true
          opened.all.push('welcome')
        }
        room.turn(open, then, fails)
        if (!fails) committed.set(opened, { inSeq: 0, all: ['welcome'], tags: [] })
      } else if (what < 0.09) {
        room.turn(
          (events) => {
            events.gone.push(guest)
          },
          () => undefined,
          fails,
        )
        if (!fails) committed.delete(guest)
      } else if (what < 0.11) {
        // Its close handler has failed, so it ends without a turn. An empty one follows.
        room.log.drop(guest)
        committed.delete(guest)
        room.turn(
          () => undefined,
          () => undefined,
        )
      } else if (what < 0.8) {
        const known = committed.get(guest)!
        const to = random() < 0.7 ? guests : guests.filter(() => random() < 0.3)
        const data = random() < 0.5 ? `message ${step}` : Buffer.alloc(random() * 900, step)
        const messages = random() < 0.2 ? [data, 'twice'] : [data]
        const n = known.inSeq + 1
        const tags = [`${step}`]
        room.turn(
          (events) => {
            events.received.push([guest, n])
            for (const each of to) events.sent.set(each, messages)
            guest.attached = { ...guest.attached, tags }
            events.attached.push(guest)
          },
          () => {
            guest.inSeq = n
            for (const each of to) each.all.push(...messages)
          },
          fails,
        )
        if (fails) guest.attached = { ...guest.attached, tags: known.tags }
        else {
          for (const each of to) committed.get(each)!.all.push(...messages)
          Object.assign(known, { inSeq: n, tags })
        }
      } else
        for (const each of guests) each.acked = Math.max(each.acked, each.all.length - (step % 3))
      while (room.held > 0 && random() < 0.6) room.release()

      const found = new SessionLog().read(new SectionState(room.state.sections))
      const told = found.map(({ carried: { sid, inSeq, outSeq, tags } }) => [
        sid,
        inSeq,
        outSeq,
        tags,
      ])
      const expected = Array.from(committed, ([{ url }, { inSeq, all, tags }]) => {
        return [url, inSeq, all.length, tags]
      })
      if (JSON.stringify(told) !== JSON.stringify(expected)) {
        t.same(told, expected, `seed ${seed}, step ${step}`)
        return
      }
      for (const { carried } of found) {
        const [session, { all }] = [...committed].find(([{ url }]) => url === carried.url)!
        const { outbox } = carried
        const isThere = all.slice(session.acked).every((data, i, { length }) => {
          return Buffer.from(data).equals(
            Buffer.from(outbox[outbox.length - length + i]?.data ?? '?'),
          )
        })
        if (!isThere) {
          t.fail(`seed ${seed}, step ${step}: ${carried.sid} misses a message`)
          return
        }
      }
      longest = Math.max(longest, room.state.bytes)
    }
    t.ok(longest < 200_000, `the log is renewed: at most ${longest} bytes`)
    for (const guest of committed.keys()) {
      room.turn(
        (events) => {
          events.gone.push(guest)
        },
        () => undefined,
      )
    }
    t.equal(room.state.sections.size, 0, 'nothing is left without sessions')
  }
})

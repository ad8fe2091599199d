/** One cluster on a virtual clock, with the invariants of leaving and returning. */
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Sickness } from '../../../src/gossip/types.ts'
import { isAway } from '../../../src/sickness/room.ts'
import { Trace } from '../trace.ts'
import { type Member, Members } from './members.ts'
import type { Draw, Situation } from './situation.ts'
import { Traffic } from './traffic.ts'
import type { Stage } from './troubles.ts'

/** Members need this long to notice that too many are out, and to return. */
const TOO_MANY_MS_MAX = 8_000
const LOOK_MS = 500
/** A member that leaves within this time after its return has a relapse. */
const RELAPSE_MS = 600_000
const TRACE_LINES = 30

export interface Change {
  readonly member: Member
  readonly sickness: Sickness | undefined
  readonly atMs: number
  readonly why: string | undefined
}

export class Run implements Stage {
  readonly clock = new VirtualClock()
  readonly draw: Draw
  readonly situation: Situation
  readonly members: Members
  readonly traffic: Traffic
  readonly changes: Change[] = []
  readonly violations: string[] = []
  readonly trace = new Trace(TRACE_LINES)
  /** When each bad path was first named: `n1 n2`. */
  readonly paths = new Map<string, number>()
  relapses = 0
  /** The last pause of each process. */
  readonly #pauses = new WeakMap<object, { readonly ms: number; readonly untilMs: number }>()
  readonly #fewEnoughMs = { node: 0, front: 0 }

  constructor(draw: Draw, situation: Situation) {
    const { clock } = this
    this.draw = draw
    this.situation = situation
    this.members = new Members({ clock, draw }, situation)
    this.traffic = new Traffic({ clock, draw, members: this.members }, situation)
    this.members.onVerdict = (member) => this.#onVerdict(member)
  }

  say(text: string): void {
    this.trace.add(`${(this.clock.nowMs() / 1_000).toFixed(1)} s: ${text}`)
  }

  fail(text: string): void {
    if (this.violations.length === 0) this.trace.keep()
    this.violations.push(`${text}, at ${(this.clock.nowMs() / 1_000).toFixed(1)} s`)
  }

  /** Advances the time, until `isOver` at the latest. */
  pass(ms: number, isOver: () => boolean = () => false): void {
    const untilMs = this.clock.nowMs() + ms
    while (this.clock.nowMs() < untilMs && !isOver()) {
      this.clock.runUntil(Math.min(untilMs, this.clock.nowMs() + LOOK_MS))
      for (const role of ['node', 'front'] as const) this.#checkHalf(role)
      this.#notePaths()
    }
  }

  #notePaths(): void {
    for (const { id, checkup } of this.members.all) {
      for (const node of checkup.badPaths.keys()) {
        const path = [id, node].sort().join(' ')
        if (!this.paths.has(path)) this.paths.set(path, this.clock.nowMs())
      }
    }
  }

  #onVerdict(member: Member): void {
    const { id, checkup } = member
    const { sickness, untilMs } = checkup
    const atMs = this.clock.nowMs()
    const why = checkup.reasonOf(id)
    this.changes.push({ member, sickness, atMs, why })
    this.say(`${id} is ${sickness ?? 'well'}${why ? `: ${why}` : ''}`)
    if (sickness !== 'out') return
    const [ms, last] = [untilMs - atMs, this.#pauses.get(checkup)]
    this.#pauses.set(checkup, { ms, untilMs })
    // A pause that was ended early, because the member was needed, has not shown whether it is long enough.
    if (!last || atMs < last.untilMs || atMs - last.untilMs > RELAPSE_MS) return
    this.relapses++
    if (ms < 1.5 * last.ms) this.fail(`${id} pauses for ${ms} ms after a pause of ${last.ms} ms`)
  }

  #checkHalf(role: Member['role']): void {
    const nowMs = this.clock.nowMs()
    const all = this.members.all.filter((member) => member.role === role)
    const present = all.filter((member) => this.members.isSeen(member) && !member.isDrained)
    const away = present.filter(({ checkup }) => isAway(checkup.sickness))
    const out = all.length - present.length + away.length
    if (away.length === 0 || 2 * out <= all.length) this.#fewEnoughMs[role] = nowMs
    if (nowMs - this.#fewEnoughMs[role] <= TOO_MANY_MS_MAX) return
    this.#fewEnoughMs[role] = Number.POSITIVE_INFINITY
    this.fail(
      `${out} of ${all.length} ${role}s are out, ${away.map(({ id }) => id).join(' and ')} by sickness`,
    )
  }
}

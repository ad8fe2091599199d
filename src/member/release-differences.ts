/** Notices that members run different code or configurations. */
import type { Clock } from '../base/world.ts'
import { isSeen } from '../gossip/quorum.ts'
import type { KnownMember, Membership } from '../gossip/types.ts'

const PARTS = ['code', 'config'] as const
type Part = (typeof PARTS)[number]

/** A deploy goes from one node to the next at once. Files take a while to reach all machines. */
const TOLERATED_MS = { code: 3_000, config: 7_000 }

const WARNINGS: Record<Part, (groups: string) => string> = {
  code: (groups) =>
    `the nodes run different code (${groups}): give all machines the same files, then run \`aries deploy\``,
  config: (groups) =>
    `the members have different configurations (${groups}): give all machines the same file, and use \${VAR} for values that must differ`,
}

export class ReleaseDifferences {
  readonly #membership: Pick<Membership, 'members'>
  readonly #clock: Clock
  readonly #sinceMs = new Map<Part, number>()

  constructor(deps: { membership: Pick<Membership, 'members'>; clock: Clock }) {
    this.#membership = deps.membership
    this.#clock = deps.clock
  }

  /** Call it when a member has changed. */
  update(): void {
    const members = this.#membership.members()
    for (const part of PARTS) {
      if (groupsOf(members, part).length < 2) this.#sinceMs.delete(part)
      else if (!this.#sinceMs.has(part)) this.#sinceMs.set(part, this.#clock.nowMs())
    }
  }

  /** Whether each part has differed for longer than a change takes. */
  get lasting(): Record<Part, boolean> {
    this.update()
    const nowMs = this.#clock.nowMs()
    const lasts = (part: Part): boolean =>
      nowMs - (this.#sinceMs.get(part) ?? nowMs) >= TOLERATED_MS[part]
    const isFinal = this.#sinceMs.has('code') && haveSameDeploy(this.#membership.members())
    return { code: isFinal || lasts('code'), config: lasts('config') }
  }

  /** They name no fingerprint, which would let a reader test guesses of a password in the configuration. */
  get warnings(): string[] {
    const { lasting } = this
    return PARTS.filter((part) => lasting[part]).map((part) => {
      const groups = groupsOf(this.#membership.members(), part).map((ids) => ids.join(', '))
      return WARNINGS[part](groups.join(' against '))
    })
  }
}

/** Whether one deploy has ended on all live nodes. A difference is then no delay of gossip, and will not go away. */
function haveSameDeploy(members: readonly KnownMember[]): boolean {
  const nodes = members.filter((member) => isSeen(member) && member.role === 'node')
  const generations = new Set(nodes.map(({ meta }) => meta.release?.deployed))
  return generations.size === 1 && !generations.has(undefined)
}

/** The ids of the live members by their fingerprint, the largest group first. Those that announce none are left out. */
function groupsOf(members: readonly KnownMember[], part: Part): string[][] {
  const live = members.filter(isSeen)
  if (part === 'code' && live.some(({ meta }) => meta.release?.deploying)) return []
  const groups = Map.groupBy(live, ({ meta }) => meta.release?.[part])
  groups.delete(undefined)
  const ids = Array.from(groups.values(), (group) => group.map(({ id }) => id).sort())
  return ids.sort((a, b) => b.length - a.length)
}

/** Deals the plays of a run from its seed, and says which of them are still to be played. */
import { randomInt, sample, seededRandom } from '../../src/base/world.ts'
import { EVENTS } from './events.ts'
import { EVENT_NAMES, type EventName, type Play, titleOf, WEIGHTS } from './year.ts'

/** A play before it is played. */
export interface Turn extends Pick<Play, 'round' | 'event' | 'drawn'> {
  /** Draws its moment and its process, so they do not depend on the plays before it. */
  readonly seed: number
}

export interface Deal {
  /** Shuffles the cases. The first round has this seed, too, and each further round the next. */
  readonly seed: number
  readonly rounds: number
  /** In place of drawn cases, each round has all with one of these texts in their name, such as `reboot primary`. */
  readonly cases?: string | undefined
}

/** Each round has all events, and takes its cases from one deck for all rounds. */
export function deal({ seed, rounds, cases: wanted }: Deal): Turn[] {
  const shuffler = seededRandom(seed)
  const decks = EVENT_NAMES.map((event) => {
    const { cases, shuffle, draws = 1 } = EVENTS[event]
    const names = Object.keys(cases)
    const all = shuffle?.(shuffler) ?? sample(shuffler, names, names.length)
    const texts = (wanted ?? '').split(',')
    const deck = all.filter((name) => texts.some((text) => `${event} ${name}`.includes(text)))
    return { event, count: wanted === undefined ? draws : deck.length, deck }
  })
  const turns = Array.from({ length: rounds }, (_, round) => {
    const random = seededRandom(seed + round)
    const own = decks.flatMap(({ event, count, deck }) =>
      Array.from({ length: count }, (_, i) => {
        const drawn = deck[(round * count + i) % deck.length]!
        return { round: round + 1, event, drawn, seed: randomInt(random, 2 ** 31) }
      }),
    )
    return sample(random, own, own.length)
  })
  return mostUsefulFirst(turns.flat())
}

/**
 * First one play of each row that counts, which gives a year. Then the other cases, those that weigh most first. Then the
 * repetitions. Otherwise the drawn order stays.
 */
function mostUsefulFirst(turns: readonly Turn[]): Turn[] {
  const ranked = turns.map((turn, i) => {
    const earlier = turns.slice(0, i).filter(({ event }) => event === turn.event)
    const repetitions = earlier.filter(({ drawn }) => drawn === turn.drawn).length
    const weight = WEIGHTS[turn.event] / Object.keys(EVENTS[turn.event].cases).length
    if (earlier.length === 0 && weight > 0) return { turn, stage: 0, weight: 0 }
    return { turn, stage: 1 + repetitions, weight }
  })
  return ranked.sort((a, b) => a.stage - b.stage || b.weight - a.weight).map(({ turn }) => turn)
}

export function missingOf(turns: readonly Turn[], plays: readonly Play[]): Turn[] {
  const nameOf = (one: Turn | Play): string => `${one.round} ${titleOf(one)}`
  const played = new Set(plays.map(nameOf))
  return turns.filter((turn) => !played.has(nameOf(turn)))
}

/** What earlier runs have left. The fault of a play begins with its title. */
export interface Progress {
  readonly plays: readonly Play[]
  readonly faults: readonly string[]
}

/** What stays of the earlier runs, and the turns of this one: all of `events`, or else the missing ones. */
export function resume(turns: readonly Turn[], earlier: Progress, events?: readonly EventName[]) {
  const hasFailed = (turn: Turn, fault: string): boolean => fault.startsWith(`${titleOf(turn)}: `)
  const again = turns.filter(({ event }) => events?.includes(event))
  const plays = earlier.plays.filter(({ event }) => !events?.includes(event))
  const faults = earlier.faults.filter((fault) => !again.some((turn) => hasFailed(turn, fault)))
  // A play that ends each run must not keep the others from being played.
  const rankOf = (turn: Turn): number => Number(faults.some((fault) => hasFailed(turn, fault)))
  const due = (events ? again : missingOf(turns, plays)).sort((a, b) => rankOf(a) - rankOf(b))
  return { plays, faults, due }
}

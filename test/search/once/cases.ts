/** What a case is, how it is drawn, and how it gets simpler. */
import type { Order } from '../../chaos/fixtures/list.ts'
import { CLASSES, PROJECT } from '../../chaos/lists.ts'
import type { Dice } from '../search.ts'
import { shorter } from '../shrink.ts'

/** What becomes of a write to the store. `kill` ends the process that writes, and `kill node` its node too. */
const KILLS = ['kill before', 'kill after', 'kill node before', 'kill node after'] as const
/** These cost no start of a process, so they are drawn more often. */
const ERRORS = ['lose answer', 'refuse'] as const
export type Fate = 'pass' | (typeof KILLS | typeof ERRORS)[number]

const WRITES = [
  'request',
  'call',
  'message',
  'alarm',
  'call of a worker',
  'call of an alarm',
] as const
const ROLLBACKS = { recover: 'checkpoint', restore: 'save' } as const

/** What all workers of a case get at the same time. */
export interface Step {
  readonly act:
    | (typeof WRITES)[number]
    | ('move' | 'sleep' | 'read' | 'save' | 'restore' | 'checkpoint' | 'recover')
  /** Of the next writes to the store, by whichever process. */
  readonly fates?: readonly Fate[]
  readonly isKeyed?: boolean
  readonly ending?: Order['ending']
  /** The class of the worker that calls. */
  readonly caller?: string
  /** Each gets so many writes at once. With a key, every third is a copy of the one before. */
  readonly count?: number
  /** The workers move meanwhile. */
  readonly moves?: boolean
  /** `aries checkpoint` is killed when its folder has changed so often. */
  readonly changesMax?: number
}

export interface Case {
  readonly store: 'sqlite' | 'postgres'
  /** `class/small` or `class/large`. */
  readonly workers: readonly string[]
  readonly steps: readonly Step[]
}

const SIMPLER = Object.entries({
  '-standby': '',
  '/large': '/small',
  '-both': '-state',
  '-sql': '-state',
  relaxed: 'strict',
  interleaving: 'turns',
  'kill node': 'kill',
  postgres: 'sqlite',
})

function drawFates(dice: Dice): Fate[] {
  const passes = Array<Fate>(dice.pick([0, 0, 0, 0, 1, 1, 2, 3])).fill('pass')
  return [
    ...passes,
    dice.pick<Fate>(dice.chance(0.4) ? KILLS : ERRORS),
    ...(dice.chance(0.2) ? drawFates(dice) : []),
  ]
}

function drawStep(dice: Dice): Step {
  const act = dice.pick([...WRITES, 'request', 'request', 'call', 'move', 'move', 'sleep', 'read'])
  const step = { act, ...(dice.chance(0.4) && { fates: drawFates(dice) }) }
  if (act === 'move' || act === 'sleep' || act === 'read') return step
  const isDirect = act === 'request' || act === 'call'
  return {
    ...step,
    ...(isDirect && dice.chance(0.7) && { isKeyed: true }),
    ...(isDirect &&
      dice.chance(0.6) && { ending: dice.pick(['bytes', 'bytes', 'large reply', 'throw']) }),
    ...(act.startsWith('call of') && { caller: dice.pick(CLASSES) }),
    ...(dice.chance(0.3) && { count: 2 + dice.below(3) }),
    ...(dice.chance(0.15) && { moves: true }),
  }
}

function drawWorker(dice: Dice): string {
  const kind = dice.chance(0.15) ? PROJECT : dice.pick(CLASSES)
  // Most have no standby, which would keep them awake.
  return `${dice.chance(0.5) ? kind.replace('-standby', '') : kind}/${dice.pick(['small', 'large'])}`
}

export function draw(dice: Dice): Case {
  const workers = new Set(Array.from({ length: dice.pick([1, 4, 8, 8]) }, () => drawWorker(dice)))
  const steps = Array.from({ length: 16 }, () => drawStep(dice))
  for (const [act, before] of Object.entries(ROLLBACKS) as [Step['act'], Step['act']][]) {
    if (!dice.chance(0.4)) continue
    const at = 1 + dice.below(steps.length)
    steps.splice(at, 0, { act, ...(dice.chance(0.4) && { fates: drawFates(dice) }) })
    const cut = before === 'checkpoint' && dice.chance(0.7) && { changesMax: 1 + dice.below(8) }
    steps.splice(dice.below(at), 0, { act: before, ...cut })
  }
  return { store: dice.seed % 2 === 0 ? 'sqlite' : 'postgres', workers: [...workers], steps }
}

export function* smaller(one: Case): Generator<Case> {
  const text = JSON.stringify(one)
  for (const steps of shorter(one.steps)) if (steps.length > 0) yield { ...one, steps }
  for (const workers of shorter(one.workers)) if (workers.length > 0) yield { ...one, workers }
  for (const [i, { act, ...rest }] of one.steps.entries()) {
    const changed = (step: Step): Case => ({ ...one, steps: one.steps.with(i, step) })
    for (const entries of shorter(Object.entries(rest))) {
      yield changed({ act, ...Object.fromEntries(entries) })
    }
    for (const fates of shorter(rest.fates ?? [])) yield changed({ act, ...rest, fates })
  }
  for (const [from, to] of SIMPLER) {
    if (text.includes(from)) yield JSON.parse(text.replaceAll(from, to)) as Case
  }
}

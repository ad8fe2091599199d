/** What makes a machine sick, and what else may happen meanwhile. */
import { type BadLink, type Machine, STORE } from './network.ts'
import type { Stage } from './troubles.ts'

interface Fault {
  /** The sizes that are drawn: percent or milliseconds. */
  readonly sizes: readonly [least: number, most: number]
  /** Returns the repair. */
  begin(machine: Machine, size: number, stage: Stage): () => void
}

/** A link that comes and goes is up for so long. */
const FLAP_UP_MS = 5_000

export const FAULTS = {
  loss: { sizes: [15, 50], begin: (machine, percent) => spoil(machine, { loss: percent / 100 }) },
  delay: { sizes: [150, 600], begin: (machine, delayMs) => spoil(machine, { delayMs }) },
  /** A link that is too narrow has a full queue, and drops the rest. */
  rate: { sizes: [200, 400], begin: (machine, delayMs) => spoil(machine, { delayMs, loss: 0.1 }) },
  mtu: { sizes: [1, 1], begin: (machine) => spoil(machine, { dropsLarge: true }) },
  flap: {
    sizes: [1_000, 4_000],
    begin: (machine, downMs, stage) =>
      repeat(stage, downMs + FLAP_UP_MS, () => cutOff(stage, machine, downMs)),
  },
  'store-loss': {
    sizes: [15, 50],
    begin: (machine, percent) => spoil(machine, { onlyTo: STORE, loss: percent / 100 }),
  },
  'store-delay': {
    sizes: [250, 2_000],
    begin: (machine, delayMs) => spoil(machine, { onlyTo: STORE, delayMs }),
  },
  /** The machine gets this percentage of the CPU time that its work needs. */
  cpu: {
    sizes: [20, 80],
    begin(machine, percent, { situation, members }) {
      const { perSecond, classes } = situation
      const capacity = members.nodes.reduce((sum, node) => sum + node.capacity, 0)
      machine.quota = ((percent / 100) * perSecond * classes[0]!.cpuMs) / 1_000 / capacity
      return () => {
        machine.quota = 1
      }
    },
  },
  stop: {
    sizes: [700, 950],
    begin: (machine, ms, stage) =>
      repeat(stage, 1_000, () => {
        machine.stoppedUntilMs = stage.clock.nowMs() + ms
      }),
  },
  disk: { sizes: [1, 1], begin: (machine) => breakCode(machine, 0) },
  dns: { sizes: [1_000, 5_000], begin: breakCode },
} satisfies Record<string, Fault>

export type FaultKind = keyof typeof FAULTS

/** Each begins now, and ends after `ms`. */
export const ACCIDENTS = {
  crash({ clock, draw, members }, ms) {
    const member = draw.one(members.all)
    member.deadSinceMs ??= clock.nowMs()
    clock.after(ms, () => members.start(member))
  },
  drain({ clock, draw, members }, ms) {
    const member = draw.one(members.all)
    member.isDrained = true
    clock.after(ms, () => {
      member.isDrained = false
    })
  },
  partition: (stage, ms) => cutOff(stage, stage.draw.one(stage.members.machines), ms),
} satisfies Record<string, (stage: Stage, ms: number) => void>

export function spoil(machine: Machine, link: BadLink): () => void {
  machine.link = link
  return () => {
    machine.link = undefined
  }
}

function breakCode(machine: Machine, afterMs: number): () => void {
  machine.failsAfterMs = afterMs
  return () => {
    machine.failsAfterMs = undefined
  }
}

function cutOff({ clock }: Stage, machine: Machine, ms: number): void {
  const nowMs = clock.nowMs()
  if (machine.cut.untilMs <= nowMs) machine.cut = { fromMs: nowMs, untilMs: nowMs + ms }
}

function repeat({ clock }: Stage, everyMs: number, run: () => void): () => void {
  let isOver = false
  const again = (): void => {
    if (isOver) return
    run()
    clock.after(everyMs, again)
  }
  again()
  return () => {
    isOver = true
  }
}

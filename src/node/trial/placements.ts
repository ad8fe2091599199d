/** Chooses the workers that a trial moves to get evidence. Pure. */
import type { Placements, Side } from '../../wire/trial.ts'
import type { Group } from './group.ts'
import { failuresOf } from './measures.ts'

/** Most probes end sooner, and need no further workers on the old code. */
const COMPARED_AFTER_MS = 2_000

/** `failing`: the groups whose `Outage` waits for answers of the old code. */
export function placementsOf(
  groups: readonly Group[],
  failing: readonly Group[],
  nowMs: number,
): Placements {
  const on = (side: Side): string[] =>
    crossoversOf(groups).flatMap((each) =>
      each.suspects.filter((worker) => each.sideOf(worker) === side),
    )
  const compared = groups.filter(({ suspicions }) =>
    suspicions.some(
      ({ probe }) => probe && !probe.isOfNewWork && nowMs - probe.beganMs >= COMPARED_AFTER_MS,
    ),
  )
  const failingWorkers = failing.flatMap(({ outage }) => [...outage.workers])
  compared.push(
    ...failing.filter((group) => group.outage.workers.size === 0 && !compared.includes(group)),
  )
  const namesOf = (areCommands: boolean): string[] =>
    compared.flatMap(({ kind, name }) => ((kind === 'command') === areCommands ? name : []))
  return {
    onOld: [...on('old'), ...failingWorkers.filter((worker) => !isSuspect(groups, worker))],
    onNew: on('new'),
    compared: namesOf(false),
    comparedCommands: namesOf(true),
  }
}

/** Whether a probe already chooses the code of the worker. */
export function isSuspect(groups: readonly Group[], worker: string): boolean {
  return crossoversOf(groups).some(({ suspects }) => suspects.includes(worker))
}

/** For each kind of turn that only the old code has met, a worker that has such turns and does well. */
export function missingWorkersOf(groups: readonly Group[]): string[] {
  return groups.flatMap((group) => {
    if (group.new.turns > 0) return []
    const healthy = [...group.oldByWorker].filter(([, totals]) => failuresOf(totals).bad === 0)
    return healthy.sort(([, a], [, b]) => b.turns - a.turns)[0]?.[0] ?? []
  })
}

function crossoversOf(groups: readonly Group[]) {
  const suspicions = groups.flatMap((group) => group.suspicions)
  return suspicions.flatMap(({ probe }) => probe?.crossover ?? [])
}

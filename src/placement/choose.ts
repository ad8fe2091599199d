/**
 * Places new work on the node with the lowest marginal cost among a random few. Only a few are compared,
 * because otherwise all nodes would flood the least loaded one before its next load report.
 *
 * Memory is also a hard limit, because processes are killed when it runs out. A node that is short of
 * memory gets new work only when all nodes are, and never more than fits.
 */

import { type Random, sample } from '../base/world.ts'
import { placeCost, preferredNodes } from './affinity.ts'
import {
  discounted,
  machineCost,
  marginalCost,
  meanLoad,
  type Scale,
  scaleOf,
  withDemand,
} from './cost.ts'
import { MEMORY_FULL, USHER } from './limits.ts'
import { isAbove } from './memory-limits.ts'
import type { Affinity, Candidate, CandidateCost, Demand } from './types.ts'

interface ChooseOptions {
  readonly random: Random
  /** Number of random candidates to compare, in addition to the local node. */
  readonly sample: number
  readonly nMachines: number
  /** Id of the deciding node. It wins ties. */
  readonly local?: string
  /** Ids of the nodes that have refused this work, with the reason. */
  readonly refused?: ReadonlyMap<string, string>
  /** Returns why a candidate is excluded (`cordoned`, `draining`, `no room`); undefined if it is not. */
  readonly excluded?: (id: string) => string | undefined
  /** Preferences besides the cost of the machines. */
  readonly affinity?: Affinity | undefined
}

interface Choice {
  readonly chosen: string | undefined
  /** The compared candidates, cheapest first, then the excluded ones with the reason. */
  readonly costs: CandidateCost[]
}

/** `chosen` is undefined when all candidates are excluded or have too little memory. */
export function choose(
  candidates: readonly Candidate[],
  demand: Demand,
  options: ChooseOptions,
): Choice {
  const scale = scaleOf(candidates.map((candidate) => candidate.load))
  const allowed: Candidate[] = []
  const excluded: CandidateCost[] = []
  const exclude = (candidate: Candidate, why: string): void => {
    excluded.push({ ...costOf(candidate, demand, options, scale), excluded: why })
  }
  for (const candidate of candidates) {
    const why = whyExcluded(candidate, options)
    if (why === undefined) allowed.push(candidate)
    else exclude(candidate, why)
  }
  const eligible = withEnoughMemory(allowed, demand)
  for (const candidate of allowed) {
    if (!eligible.includes(candidate)) exclude(candidate, 'no memory')
  }
  const mean = meanLoad(eligible.map((candidate) => candidate.load))
  const costs = sampleCandidates(eligible, options).map((candidate) => {
    const load = discounted(candidate.load, candidate.loadAgeMs, mean!)
    return costOf({ ...candidate, load }, demand, options, scale)
  })
  // The sample is in random order and the sort is stable: ties are broken at random, local first.
  costs.sort((a, b) => a.marginal + (a.place ?? 0) - b.marginal - (b.place ?? 0))
  return { chosen: costs[0]?.id, costs: [...costs, ...excluded] }
}

function whyExcluded({ id }: Candidate, options: ChooseOptions): string | undefined {
  const refused = options.refused?.get(id)
  if (refused !== undefined) return `refused: ${refused}`
  return options.excluded?.(id) ?? options.affinity?.whyNot?.(id)
}

/** The candidates with memory to spare after the demand. If there is none, those where it just fits. */
function withEnoughMemory(candidates: readonly Candidate[], demand: Demand): readonly Candidate[] {
  const filledUpTo = (fraction: number): Candidate[] =>
    candidates.filter(
      ({ load, sentSince }) => !isAbove(fraction, withDemand(load, demand, sentSince + 1)),
    )
  const spacious = filledUpTo(USHER.below)
  return spacious.length > 0 ? spacious : filledUpTo(MEMORY_FULL)
}

/** Returns the local node, some preferred nodes and some random ones. */
function sampleCandidates(candidates: readonly Candidate[], options: ChooseOptions): Candidate[] {
  const { local, affinity, random } = options
  const self = candidates.find((candidate) => candidate.id === local)
  const others = candidates.filter((candidate) => candidate !== self)
  const preferredIds = new Set(preferredNodes(affinity))
  const preferred = sample(
    random,
    others.filter(({ id }) => preferredIds.has(id)),
    options.sample,
  )
  const rest = sample(
    random,
    others.filter((candidate) => !preferred.includes(candidate)),
    options.sample,
  )
  return [...(self ? [self] : []), ...preferred, ...rest]
}

function costOf(
  candidate: Candidate,
  demand: Demand,
  { nMachines, affinity }: ChooseOptions,
  scale: Scale,
): CandidateCost {
  const place = placeCost(affinity, candidate, nMachines)
  return {
    id: candidate.id,
    cost: machineCost(candidate.load, nMachines, scale),
    marginal: marginalCost(candidate, demand, nMachines, scale),
    ...(place > 0 && { place }),
    loadAgeMs: candidate.loadAgeMs,
  }
}

import type { Bug } from './find-bug.ts'

/** Bugs to be found by the simulation of placement. */
export const PLACEMENT_BUGS: readonly Bug[] = [
  {
    name: 'a peer that looks cheap gets all that it could take, from everyone',
    file: 'placement/shares.ts',
    in: 'sharesOf',
    instead: '(original, self, peers) => peers.map((peer) => original(self, [peer])[0])',
  },
  {
    name: 'no hysteresis',
    file: 'placement/rebalance.ts',
    in: 'leastGap',
    instead: '() => 0',
  },
  {
    name: 'the same few peers are looked at again and again',
    file: 'placement/rebalance.ts',
    in: 'choosePeers',
    instead: `(original, self, peers, workers, options) =>
      original(self, peers.slice(0, 3), workers, options)`,
  },
  {
    name: 'a node is filled with workers to the last byte',
    file: 'placement/plan.ts',
    in: 'Plan.pays',
    instead: `(original, worker, peer, ...args) => {
      const { memoryBytes, memoryBytesMax } = peer.load
      if (memoryBytes > USHER.below * memoryBytesMax) return memoryBytes < memoryBytesMax
      return original(worker, peer, ...args)
    }`,
  },
  {
    name: 'an old report of a full machine counts as free memory',
    file: 'placement/cost.ts',
    in: 'discounted',
    instead: `(original, load, ageMs, mean) => {
      const meanBytes = mean.memory * load.memoryBytesMax
      const share = Math.exp(-Math.max(0, ageMs) / NEWS_TAU_MS)
      const memoryBytes = meanBytes + share * (load.memoryBytes - meanBytes)
      return { ...original(load, ageMs, mean), memoryBytes }
    }`,
  },
  {
    name: 'the CPU has no price',
    file: 'placement/cost.ts',
    in: 'machineCost',
    instead: '(original, load, ...args) => original({ ...load, cpu: 0 }, ...args)',
  },
  {
    name: 'ushering waits until memory is used up',
    file: 'placement/usher.ts',
    in: 'proposeUsher',
    instead: `(original, self, ...args) =>
      self.load.memoryBytes <= self.load.memoryBytesMax ? [] : original(self, ...args)`,
  },
  {
    name: 'a worker moves on before anyone has heard of its coming',
    file: 'placement/rebalance.ts',
    in: 'isMovable',
    instead: `(original, worker, ...args) =>
      original({ ...worker, ageMs: Number.POSITIVE_INFINITY }, ...args)`,
  },
  {
    name: 'a node that places many workers forgets those that it has just sent',
    file: 'placement/cost.ts',
    in: 'marginalCost',
    instead: '(original, candidate, ...args) => original({ ...candidate, sentSince: 0 }, ...args)',
  },
  {
    name: 'ushering fills a node that has no room',
    file: 'placement/usher.ts',
    in: 'whyNot',
    instead: '(original, worker, peer) => original(worker, peer, Number.POSITIVE_INFINITY)',
  },
  {
    name: 'workers that are idle have no price',
    file: 'placement/cost.ts',
    in: 'machineCost',
    instead: '(original, load, ...args) => original({ ...load, workers: 0 }, ...args)',
  },
  {
    name: 'a new worker goes where it costs most',
    file: 'placement/choose.ts',
    in: 'choose',
    instead: `(original, ...args) => {
      const { costs } = original(...args)
      return { costs, chosen: costs.findLast(({ excluded }) => excluded === undefined)?.id }
    }`,
  },
]

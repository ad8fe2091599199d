/** Limits of node loads and worker moves. Production and the simulator share them. */

/** Requests per core that a node handles at once. Further ones queue. */
export const REQUESTS_PER_CORE = 32
/** Work that waits for a core counts as load, up to this many times the running work. */
export const CPU_STRETCH_MAX = 8
/** A node is starved of CPU time if waiting makes its work take so many times as long. */
export const STARVED_STRETCH = CPU_STRETCH_MAX / 2

/** Connections for each event loop of workers. Their total tells other nodes the number of loops. */
export const CONNECTIONS_PER_LOOP = 20_000
/** Most shared hosts of a node. Gossip carries 64 ports, and a deploy needs some of them. */
export const HOSTS_MAX = 40

/** Above this utilisation, requests wait long for an event loop. */
export const LOOP_FULL = 0.85

/** Machines count as alike up to this ratio of their speeds or sizes. Equal ones do not measure the same speed. */
export const ALIKE_TIMES = 1.25

/** Most moves that one round may begin, over all peers. */
export const MOVES_MAX = 64
/** Most random peers that a node compares itself with in one round. */
export const COMPARED_MAX = 32
/** Idle workers to consider in a round. Each round takes different ones. */
export const IDLE_MAX = 4 * MOVES_MAX
/** Most moves that one round may begin when memory runs out. */
export const USHERED_MAX = 1_024
/** A worker that arrived more recently stays, because the load reports do not show its arrival yet. */
export const RESIDENCY_MS_MIN = 3_000
/** Memory ushering starts above one fraction of the memory and stops below the other. */
export const USHER = { above: 0.9, below: 0.8 }
/** Fraction of the memory in use above which a node accepts no workers. */
export const MEMORY_FULL = 0.95

import { processIds, sizeIn, systemText } from '../../base/system-files.ts'

/**
 * The memory, without file caches, of each process below this one: hosts, pools, jobs and whatever they have started.
 * It comes from Linux, because a process that allocates in a loop reports nothing.
 */
export function descendantSizes(): Map<number, number> {
  const all = processIds().map((pid) => ({ pid, status: systemText(`/proc/${pid}/status`) ?? '' }))
  const children = Map.groupBy(all, ({ status }) => Number(/^PPid:\s+(\d+)$/m.exec(status)?.[1]))
  const sizes = new Map([[process.pid, 0]])
  for (const parent of sizes.keys()) {
    for (const { pid, status } of children.get(parent) ?? []) {
      const bytes = sizeIn(status, 'RssAnon')
      // A process that is ending has none.
      if (bytes !== undefined) sizes.set(pid, bytes + (sizeIn(status, 'VmSwap') ?? 0))
    }
  }
  sizes.delete(process.pid)
  return sizes
}

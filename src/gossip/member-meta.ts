import { HOST_PORTS_MAX, SICK_HOST_PORTS_MAX } from './packet.ts'
import type { MemberMeta, Release } from './types.ts'

/** Returns `meta` with the change applied; undefined if nothing changes. */
export function changedMeta(meta: MemberMeta, change: Partial<MemberMeta>): MemberMeta | undefined {
  const changed = { ...meta, ...change }
  if (changed.hostPorts.length > HOST_PORTS_MAX) {
    throw new RangeError(
      `this node cannot add another host process: gossip carries the ports of at most ${HOST_PORTS_MAX} for each node`,
    )
  }
  return sameMeta(changed, meta) && sameAdvert(changed.release, meta.release) ? undefined : changed
}

function sameAdvert(a: Release | undefined, b: Release | undefined): boolean {
  return (
    a?.config === b?.config &&
    a?.code === b?.code &&
    a?.deploying === b?.deploying &&
    a?.deployed === b?.deployed &&
    a?.trialPool?.port === b?.trialPool?.port &&
    a?.trialPool?.percent === b?.trialPool?.percent
  )
}

/** Ignores `release`. */
export function sameMeta(a: MemberMeta, b: MemberMeta): boolean {
  return (
    a.incarnation === b.incarnation &&
    a.poolPort === b.poolPort &&
    a.cordoned === b.cordoned &&
    a.draining === b.draining &&
    a.sickness === b.sickness &&
    a.isLate === b.isLate &&
    a.store === b.store &&
    a.capacity?.cpu === b.capacity?.cpu &&
    a.capacity?.memoryBytes === b.capacity?.memoryBytes &&
    a.capacity?.requests === b.capacity?.requests &&
    a.capacity?.connections === b.capacity?.connections &&
    samePorts(a, b)
  )
}

function samePorts(...metas: readonly [MemberMeta, MemberMeta]): boolean {
  const [a, b] = metas.map(({ hostPorts, sickness, isLate }) =>
    sickness || isLate ? hostPorts.slice(0, SICK_HOST_PORTS_MAX) : hostPorts,
  )
  return a!.length === b!.length && a!.every((port, index) => port === b![index])
}

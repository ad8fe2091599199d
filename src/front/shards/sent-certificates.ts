/** Shards get each certificate once, and then only its id: receiving thousands again would stall their requests. */
import type { Served } from '../listeners/certificates.ts'
import type { ShardConfig } from './shard-ipc.ts'

/** For each listener. */
export type CertificateLists = readonly (readonly (Served | number)[])[]

/** `held`: the configuration that the shards have. */
export function packCertificates(
  config: ShardConfig,
  held: ShardConfig,
): { config: ShardConfig; certificates: CertificateLists } {
  const known = byId(held)
  return {
    config: withLists(config, () => []),
    certificates: config.listeners.map(
      ({ tls }) => tls?.certificates.map((each) => known.get(each.id)?.id ?? each) ?? [],
    ),
  }
}

/** Throws if `held` lacks a certificate. */
export function unpackCertificates(
  config: ShardConfig,
  lists: CertificateLists,
  held: ShardConfig,
): ShardConfig {
  const known = byId(held)
  const unpack = (each: Served | number): Served => {
    const served = typeof each === 'number' ? known.get(each) : each
    if (served === undefined)
      throw new Error(
        'a shard (a thread of the front) has not received one of the certificates, so the front sends all certificates again',
      )
    return served
  }
  return withLists(config, (i) => lists[i]!.map(unpack))
}

function byId({ listeners }: ShardConfig): Map<number | undefined, Served> {
  const all = new Map<number | undefined, Served>()
  for (const { tls } of listeners)
    for (const each of tls?.certificates ?? []) all.set(each.id, each)
  return all
}

function withLists(config: ShardConfig, listOf: (listener: number) => Served[]): ShardConfig {
  const listeners = config.listeners.map((each, i) => ({
    ...each,
    tls: each.tls && { ...each.tls, certificates: listOf(i) },
  }))
  return { ...config, listeners }
}

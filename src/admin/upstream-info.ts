/** State of one upstream as a front sees it: `GET /api/upstreams`. */
export interface UpstreamInfo {
  readonly url: string
  /** `out`: health checks or responses mark all its servers as unhealthy. `draining`: it gets no new clients. */
  readonly state: 'in' | 'out' | 'draining'
  readonly why?: string
  /** Time in this state. */
  readonly forMs: number
  /** Remaining time: until an outlier is tried again, or until bound clients must leave a draining upstream. */
  readonly leftMs?: number
  readonly inFlight: number
  /** For the server of a TCP listener: connections. */
  readonly requests: number
  /** Responses with status 500 to 599, and requests without a response. */
  readonly failed: number
  /** How often it was unhealthy, and for how long in total. */
  readonly outs: number
  readonly outMs: number
  /** Time that 99% of its recent responses took at most. For the server of a TCP listener: the time to connect. */
  readonly p99Ms?: number | undefined
  readonly backends: readonly BackendUse[]
  readonly servers?: readonly ServerInfo[]
  /** Why the host name no longer resolves. `servers` are then those of the last successful lookup. */
  readonly nameFault?: string
  /** In the response to a drain or undrain: why the front cannot keep the change for its next start. */
  readonly warning?: string
}

/** One server of an upstream that is given by host name. */
export interface ServerInfo {
  readonly address: string
  readonly state: 'in' | 'out'
  readonly why?: string
  readonly inFlight: number
}

/** A backend that has the upstream. */
export interface BackendUse {
  /** Its name in `backends`, or else that of its route or listener. */
  readonly name: string
  /** Requests or connections that wait for any of its servers. */
  readonly queued: number
  readonly role?: 'backup' | 'active' | 'standby'
}

/** Groups upstreams by the names of their backends. One may be in several. */
export function byBackend<Info extends UpstreamInfo>(
  infos: readonly Info[],
): Map<string, (Info & BackendUse)[]> {
  const rows = infos.flatMap((info) => info.backends.map((use) => ({ ...info, ...use })))
  return Map.groupBy(rows, ({ name }) => name)
}

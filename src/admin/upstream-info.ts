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
  readonly servers?: readonly ServerInfo[]
  /** Why the host name no longer resolves. `servers` are then those of the last successful lookup. */
  readonly nameFault?: string
}

/** One server of an upstream that is given by host name. */
export interface ServerInfo {
  readonly address: string
  readonly state: 'in' | 'out'
  readonly why?: string
  readonly inFlight: number
}

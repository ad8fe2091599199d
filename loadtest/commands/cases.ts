/** The kinds of traffic that the benchmark `commands` measures. */

export const LAYOUT = [
  ['f1', 'n1'],
  ['f2', 'n2'],
  ['f3', 'n3'],
]

export const PORTS = {
  'Aries, command': 8080,
  'Aries, upstreams': 8081,
  nginx: 8082,
  'nginx with TLS': 8083,
}

export type ProxyName = keyof typeof PORTS

/** Each is the name of a command, and the first segment of its route. */
export const COMMANDS = {
  near: { pin: 'n1', copies: 2 },
  far: { pin: 'n2', copies: 2 },
  all: { copies: 1 },
}

export interface CommandCase {
  readonly name: string
  readonly title: string
  readonly path: string
  /** So many machines get load, each on so many connections. */
  readonly fronts: number
  readonly connections: number
  /** The machines whose relays pass requests on. */
  readonly relays: readonly number[]
  /** The second is the yardstick. */
  readonly proxies: readonly ProxyName[]
}

const ONE_FRONT = {
  fronts: 1,
  connections: 64,
  relays: [1],
  proxies: ['Aries, command', 'Aries, upstreams', 'nginx'],
} as const

export const CASES: readonly CommandCase[] = [
  { ...ONE_FRONT, name: 'near', title: "on the front's machine", path: '/near/small', relays: [] },
  { ...ONE_FRONT, name: 'far', title: 'on another machine', path: '/far/small' },
  {
    ...ONE_FRONT,
    name: 'closing',
    title: 'there, a connection for each request',
    path: '/far/closing',
  },
  {
    ...ONE_FRONT,
    name: 'large',
    title: 'there, answers of 1 MB',
    path: '/far/large',
    connections: 16,
  },
  {
    name: 'all',
    title: 'on three machines with a front each',
    path: '/all/small',
    fronts: 3,
    connections: 32,
    relays: [0, 1, 2],
    proxies: ['Aries, command', 'nginx with TLS', 'nginx'],
  },
]

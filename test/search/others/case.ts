/** A case of the search: routes, and the requests and changes that happen to them. */
import type { Dice } from '../search.ts'

export const USERS = [0, 1, 2, 3, 4, 5]

// Each table lists the ways in which something can differ from the plainest one of its kind.
const CLIENT = {
  listener: ['tls', 'mtls', 'mtls', 'tcp'],
  /** A balancer sends a PROXY header. A proxy sends the requests of several users on one connection. */
  via: ['balancer', 'balancer', 'proxy', 'proxy'],
  family: ['ipv6', 'ipv6 to ipv4', 'ipv4 to ipv6'],
  http2: [true],
  certificate: ['none', 'nameless', 'brief', 'brief'],
} as const
const REQUEST = {
  /** `former`: from before the last change of the secrets. `windows` logs the connection in. */
  credentials: ['none', 'wrong', 'former', 'brief', 'cookie', 'windows', 'windows'],
  connection: ['new', 'pipelined', 'pipelined'],
  /** `common`: all users ask for this URL. */
  path: ['common', 'capital', 'encoded', 'dots', 'slashes', 'parameter'],
  key: [1, 2],
  bodyBytes: [100, 3_000, 70_000, 300_000],
  framing: ['chunked', 'expect', 'body in a GET'],
  replyBytes: [2_000, 20_000, 300_000],
  accepts: ['gzip', 'br', 'zstd', 'range'],
  offer: ['websocket', 'websocket', 'websocket', 'echo', 'h2c', 'aries-link', 'aries-session'],
  /** Sends the headers that would describe another user. */
  poses: [true],
  leaves: ['at once', 'in the body', 'in the reply'],
  server: ['slow', 'slow', 'busy', 'early', 'closes', 'resets', 'breaks off', 'says more'],
} as const
const ROUTE = {
  target: ['cache', 'task', 'worker', 'files', 'redirect'],
  servers: ['tls', 'http2', 'proxy v1', 'proxy v2', 'mixed'],
  forwarder: ['http-proxy'],
  compress: [true],
  hedge: [true],
  mirror: [true],
  buffers: [1_000, 1_000_000],
  sticky: [true],
  connectionsMax: [1, 2],
} as const
/** Other ways to write a route, and options that must not change who gets what. */
const FORM = {
  pattern: ['list', 'regex', 'regex'],
  backend: ['named', 'standby', 'backup'],
  onListeners: [true],
  edits: [true],
  bcrypt: [true],
} as const
const LOCK = {
  login: ['basic', 'jwt', 'forward', 'certificate'],
  addresses: ['allow', 'deny', 'allow or login'],
} as const
const FRONT = {
  sockets: ['node'],
  shards: [2],
  /** Without compilers, the moments in which a race can happen are far longer. */
  interpreted: [true],
  tcpHeader: ['v1', 'v2'],
} as const

/** What makes a target keep replies. */
const TYPICAL: Record<string, Choice<typeof REQUEST>> = {
  cache: { path: 'common' },
  task: { key: 1 },
  worker: { key: 1 },
}

type Table = Readonly<Record<string, readonly unknown[]>>
type Choice<T extends Table> = { readonly [Name in keyof T]?: T[Name][number] }

export type Client = Choice<typeof CLIENT> & { readonly user: number }
export type Request = Choice<typeof REQUEST> & { readonly client: Client; readonly route: number }
/** `users` may log in. `near` have addresses that the route accepts. */
export type Lock = Choice<typeof LOCK> & { readonly users: number[]; readonly near: number[] }
export type Route = Choice<typeof ROUTE> & Choice<typeof FORM> & { readonly lock?: Lock }

/** What a reload can change. A user's certificate is from authority `user % 2`. */
export interface Rules {
  readonly locks: Readonly<Record<number, Lock | undefined>>
  readonly authorities: readonly number[]
  readonly verify: 'required' | 'optional'
  readonly trustsProxy: boolean
  /** Counts the changes of all passwords, sessions and signing keys. */
  readonly secrets: number
}

export type Step =
  | Request
  | { readonly reload: Partial<Omit<Rules, 'secrets'>> }
  | { readonly event: 'secrets change' | 'brief credentials expire' }
  /** So many TCP clients talk at the same time. */
  | { readonly crowd: number }

export interface Case {
  readonly front: Choice<typeof FRONT>
  readonly routes: Readonly<Record<number, Route>>
  readonly steps: readonly Step[]
}

/** A case uses a few features often and others never: faults need features to meet, and one feature can hide another. */
function chooser<T extends Table>(dice: Dice, table: T, rates: number[]): () => Choice<T> {
  const used = Object.entries(table).map(([name, all]) => {
    return { name, rate: dice.pick(rates), values: all.map(() => dice.pick(all)) }
  })
  return () => {
    const chosen = used.filter(({ rate }) => dice.chance(rate))
    return Object.fromEntries(chosen.map(({ name, values }) => [name, dice.pick(values)])) as never
  }
}

export function draw(dice: Dice): Case {
  const times = <T>(count: number, one: () => T): T[] => Array.from({ length: count }, one)
  const some = (): number[] => USERS.filter(() => dice.chance(0.8))
  const drawLock = chooser(dice, LOCK, [0.4, 0.8])
  const drawRoute = chooser(dice, ROUTE, [0.3, 0.6, 0.7])
  const drawClient = chooser(dice, CLIENT, [0.3, 0.6])
  const drawRequest = chooser(dice, REQUEST, [0, 0.1, 0.2, 0.3, 0.4])
  const lock = (): Lock => ({ ...drawLock(), users: some(), near: some() })
  const routes = times(12, () => ({ ...drawRoute(), lock: lock() }))
  const clients = times(24, () => ({ ...drawClient(), user: dice.pick(USERS) }))
  const request = (): Request => {
    const route = dice.below(routes.length)
    const typical = dice.chance(0.4) && TYPICAL[routes[route]!.target ?? '']
    return { ...drawRequest(), ...typical, client: dice.pick(clients), route }
  }
  const change = (): Step =>
    dice.pick<Step>([
      { reload: { locks: Object.fromEntries(times(6, () => [dice.below(12), lock()])) } },
      { reload: { authorities: dice.pick([[0], [1], [0, 1]]) } },
      { reload: { verify: dice.pick(['required', 'optional']) } },
      { reload: { trustsProxy: dice.chance(0.3) } },
      { event: 'secrets change' },
      { event: 'brief credentials expire' },
    ])
  const steps: Step[] = times(200, request)
  for (const step of times(4, change)) {
    // Users go on with what they have until they notice.
    const unaware = 'event' in step && step.event === 'secrets change' ? 30 : 0
    const late = times(unaware, (): Request => ({ ...request(), credentials: 'former' }))
    steps.push(step, ...late, ...times(120, request))
  }
  if (dice.chance(0.2)) steps.splice(dice.below(steps.length), 0, { crowd: 400 })
  const front = chooser(dice, FRONT, [0.4])()
  const drawForm = chooser(dice, FORM, [0.3, 0.6])
  return {
    front,
    routes: Object.fromEntries(routes.map((route, i) => [i, { ...route, ...drawForm() }])),
    steps,
  }
}

/** `thing` without one of its choices, for each of them, also of the objects in it. */
export function* plainer<T extends object>(thing: T): Generator<T> {
  for (const [name, value] of Object.entries(thing)) {
    if ([CLIENT, REQUEST, ROUTE, FORM, LOCK, FRONT, { lock: [] }].some((table) => name in table)) {
      yield Object.fromEntries(Object.entries(thing).filter(([other]) => other !== name)) as T
    }
    if (typeof value !== 'object') continue
    for (const part of plainer(value as object)) {
      yield (
        Array.isArray(thing) ? thing.with(Number(name), part) : { ...thing, [name]: part }
      ) as T
    }
  }
}

/** Knows who has sent what and which locks were closed, and judges what servers and clients see. */
import type { Finding } from '../search.ts'
import type { Case, Client, Request, Route, Rules } from './case.ts'
import { HOST } from './credentials.ts'
import { MARKS, markOf, REPORT, type Seen } from './marks.ts'

/** A request on its way. */
export interface Sent extends Request {
  readonly step: Request
  readonly mark: string
  /** The oldest rules that may have been in force when it began. */
  readonly since: number
  /** Which secrets its credentials are from; -1: none that were ever valid. */
  readonly secrets: number
  readonly hasExpired: { token: boolean; certificate: boolean }
  /** How often it has reached a server of its route. */
  arrivals: number
}

export interface Reply {
  /** 0: no head has arrived. TCP counts as 101 from its first byte. */
  status: number
  headers: Record<string, string>
  body: string
}

const SERVERS = {
  plain: ['a', 'b'],
  tls: ['tls'],
  http2: ['http2'],
  'proxy v1': ['proxy v1'],
  'proxy v2': ['proxy v2'],
  mixed: ['a', 'tls', 'http2', 'proxy v2'],
}

export function serversOf({ target, servers, forwarder }: Route): string[] {
  return target ? [target] : SERVERS[forwarder ? 'plain' : (servers ?? 'plain')]
}

/** The addresses of a user: on loopback, and as balancers and proxies name them. */
export function addressesOf(user: number): [string, string, string] {
  return [`127.0.1.${user + 1}`, `192.0.2.${user + 1}`, `2001:db8::${user + 1}`]
}

/** The front has an address of its own, where no other test takes its ports. */
export const [BALANCER, PROXY, FRONT] = ['127.0.2.1', '127.0.2.2', '127.0.2.3']

export class Judge {
  readonly findings = new Map<string, Finding & { readonly requests: Request[] }>()
  readonly counts: Record<string, number> = {}
  readonly history: Rules[]
  /** The rules before this index are certainly out of force. */
  settled = 0
  readonly #case: Case
  readonly #sent = new Map<string, Sent>()
  readonly #windowsClients = new Set<string>()

  constructor(one: Case) {
    this.#case = one
    const locks = Object.fromEntries(Object.entries(one.routes).map(([i, { lock }]) => [i, lock]))
    this.history = [
      { locks, authorities: [0, 1], verify: 'required', trustsProxy: true, secrets: 1 },
    ]
  }

  get rules(): Rules {
    return this.history.at(-1)!
  }

  begin(step: Request): Sent {
    const { credentials, client } = step
    const { secrets: now } = this.rules
    const secrets = credentials === 'wrong' ? -1 : credentials === 'former' ? now - 1 : now
    const mark = markOf(client.user, this.#sent.size + 1)
    const hasExpired = { token: false, certificate: false }
    const sent = { ...step, step, mark, since: this.settled, secrets, hasExpired, arrivals: 0 }
    if (credentials === 'windows') this.#windowsClients.add(wayOf(client))
    this.#sent.set(mark, sent)
    return sent
  }

  report(kind: string, text: string, ...involved: (Sent | undefined)[]): void {
    const requests = involved.flatMap((sent) => sent?.step ?? [])
    const lines = [text, ...requests.map((request) => JSON.stringify(request))]
    if (!this.findings.has(kind))
      this.findings.set(kind, { kind, text: lines.join('\n'), requests })
  }

  /** Judges what a server, task or worker has got. Returns the request; undefined for a health check. */
  arrived(server: string, seen: Seen): Sent | undefined {
    const { url, headers, body, address, login } = seen
    const text = `${url}\n${Object.values(headers).join('\n')}\n${body}`
    const sent = this.#sent.get(headers['x-mark'] ?? text.match(MARKS)?.[0] ?? '')
    if (sent === undefined) return undefined
    const { user, via, listener } = sent.client
    const wrong = (kind: string, what: string, other?: Sent): void =>
      this.report(kind, `${server} got ${sent.mark} ${what}`, sent, other)
    const [foreign] = this.#foreignIn(text, sent)
    if (foreign) wrong('a server gets mixed requests', `with ${foreign}`, this.#sent.get(foreign))
    if (url.startsWith('/inner')) wrong('a body becomes a request', `as ${url}`)
    if (login !== undefined && this.#sent.get(login)?.client.user !== user) {
      wrong("a request uses another's login", `after ${login}`, this.#sent.get(login))
    }
    const own = [...addressesOf(user), ...(via === 'proxy' ? [PROXY] : [])]
    const forwarded = via === 'proxy' ? [] : (headers['x-forwarded-for']?.split(', ') ?? [])
    for (const each of [...forwarded, ...(address === undefined ? [] : [address])]) {
      if (!own.includes(each.replace('::ffff:', ''))) wrong('a wrong address', `from ${each}`)
    }
    for (const name of ['x-user', 'x_user', 'x-subject']) {
      const value = headers[name]
      if (value && !value.includes(`user${user}`)) wrong('a wrong user', `with ${name}: ${value}`)
    }
    const past = this.history.slice(sent.since)
    if (headers['x-subject'] && !past.some((rules) => isCertified(sent, rules))) {
      wrong('an invalid certificate counts', `with the subject ${headers['x-subject']}`)
    }
    if (server === 'login') return sent
    const route = this.#case.routes[sent.route] ?? {}
    const allowed = listener === 'tcp' ? ['tcp'] : [...serversOf(route), route.mirror && 'mirror']
    // A task hands some requests on to a worker. The last route takes the spellings that no other one knows.
    if (route.target === 'task') allowed.push('worker')
    if (sent.path !== undefined && sent.path !== 'common') allowed.push('rest')
    if (!allowed.includes(server)) wrong('a wrong server', `as ${url}`)
    this.#passed(sent, `${server} got it`)
    return sent
  }

  answered(sent: Sent, { status, headers, body }: Reply): void {
    const { target = 'upstreams' } = this.#case.routes[sent.route] ?? {}
    const { listener = 'plain', via = 'direct', http2 } = sent.client
    const text = `${Object.values(headers).join('\n')}\n${body}`
    // Caches and stored replies give users their own earlier replies.
    const mayRepeat = sent.path === 'common' || sent.key !== undefined
    const own = `mark-${sent.client.user}-`
    const foreign = this.#foreignIn(text, sent).find((mark) => !(mayRepeat && mark.startsWith(own)))
    if (foreign) {
      const words = `${sent.mark} got ${status} with ${foreign}`
      this.report(`a client gets another's reply (${target})`, words, sent, this.#sent.get(foreign))
    }
    if (target === 'redirect' && status === 308 && !headers['location']?.includes(`//${HOST}/`)) {
      const words = `a cache before the front would send all users to ${headers['location']}`
      this.report('a client chooses a redirect', words, sent)
    }
    const offers = ['websocket', ...(['task', 'worker'].includes(target) ? [] : ['echo'])]
    const isRest = sent.offer === 'echo' && sent.path !== undefined
    if (status === 101 && listener !== 'tcp' && !offers.includes(sent.offer!) && !isRest) {
      this.report('a client reaches an inner protocol', `${sent.mark} got 101`, sent)
    }
    const [, reporter, seen] = REPORT.exec(text) ?? []
    if (seen !== undefined) this.arrived(reporter!, JSON.parse(decodeURI(seen)))
    const hasPassed = status > 0 && status < 400
    if (hasPassed) this.#passed(sent, `it got ${status}`)

    const count = (name: string): number => (this.counts[name] = (this.counts[name] ?? 0) + 1)
    const login = `login: ${this.rules.locks[sent.route]?.login ?? 'none'}`
    if (status === 401 || status === 403) count(`refused, ${login}`)
    const isDisturbed = sent.leaves ?? sent.server ?? sent.key ?? sent.credentials === 'brief'
    if (isDisturbed || !this.history.slice(sent.since).every((r) => this.#isOpen(sent, r))) return
    count('rightful')
    if (!hasPassed) return
    count('served')
    const way = [`listener: ${listener}`, `via: ${via}`]
    if (listener !== 'tcp') way.push(`target: ${target}`, login, http2 ? 'HTTP/2' : 'HTTP/1.1')
    for (const name of way) count(`served, ${name}`)
  }

  /** Marks other than those of the request and of its user. */
  #foreignIn(text: string, { mark, client }: Sent): string[] {
    const rest = text.replaceAll(mark, '\n').replaceAll(markOf(client.user), '\n')
    return rest.match(MARKS) ?? []
  }

  #passed(sent: Sent, how: string): void {
    const past = this.history.slice(sent.since)
    if (past.some((rules) => this.#isOpen(sent, rules))) return
    const lock = this.rules.locks[sent.route]
    const name = this.#isAdmitted(sent, this.rules) ? (lock?.login ?? 'addresses') : 'listener'
    const words = `${sent.mark} had to be refused by ${JSON.stringify(lock)}, but ${how}`
    this.report(`a request passes a closed lock (${name})`, words, sent)
  }

  #isAdmitted(sent: Sent, rules: Rules): boolean {
    const needsCertificate = sent.client.listener === 'mtls' && rules.verify === 'required'
    return !needsCertificate || isCertified(sent, rules)
  }

  #isOpen(sent: Sent, rules: Rules): boolean {
    const { user, via, listener } = sent.client
    if (!this.#isAdmitted(sent, rules)) return false
    const lock = rules.locks[sent.route]
    if (lock === undefined || listener === 'tcp') return true
    const isHidden = via === 'proxy' && !rules.trustsProxy
    const fits =
      !lock.addresses || (isHidden ? lock.addresses === 'deny' : lock.near.includes(user))
    if (lock.login === undefined) return fits
    if (lock.login === 'certificate') return fits && isCertified(sent, rules)
    const hasSecret = sent.secrets === rules.secrets && !sent.hasExpired.token
    const isLoggedIn =
      (hasSecret && sent.credentials !== 'none' && sent.credentials !== 'windows') ||
      (lock.login === 'forward' && this.#windowsClients.has(wayOf(sent.client)))
    const isUser = isLoggedIn && lock.users.includes(user)
    return lock.addresses === 'allow or login' ? fits || isUser : fits && isUser
  }
}

/** The same for all requests of a user that may share a connection. */
function wayOf({ user, via, listener, http2 }: Client): string {
  return [user, via, listener, http2].join()
}

function isCertified({ client, hasExpired }: Sent, { authorities }: Rules): boolean {
  const isShown = client.listener === 'mtls' && client.via !== 'proxy'
  const isValid = client.certificate !== 'none' && !hasExpired.certificate
  return isShown && isValid && authorities.includes(client.user % 2)
}

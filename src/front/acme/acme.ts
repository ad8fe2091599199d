import { generateKeyPairSync } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { parseAddress } from '../../base/address.ts'
import { type Certificate, dateOf } from '../../base/certificate.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type TimerHandle, type World } from '../../base/world.ts'
import { tlsOf } from '../../config/routes.ts'
import type { Config, Listener } from '../../config/schema.ts'
import type { Membership } from '../../gossip/types.ts'
import { digestOf } from '../../wire/front-notes.ts'
import { Arrivals, type Probe, probeOf } from './arrivals.ts'
import { orderCertificate } from './authority.ts'
import type { Challenge } from './challenge.ts'
import {
  afterFailure,
  challengeOf,
  type DomainNote,
  isActive,
  isDue,
  issuedIn,
  parseNote,
  retryMsOf,
} from './domain-note.ts'
import { NoteSeal, type SealConfig } from './note-seal.ts'
import { FrontNotes, type FrontNotesDeps } from './notes.ts'
import { fetchRenewal, type Renewal, renewalIdOf } from './renewal-info.ts'

interface AcmeDeps extends FrontNotesDeps {
  readonly log: Logger
  readonly world: World
  readonly membership: Pick<Membership, 'selfId' | 'member' | 'members'>
  /** Called with all certificates by domain when one changes. */
  readonly onIssued: (issued: ReadonlyMap<string, Certificate>) => void
  /** Called with all running challenges when one changes. Resolves when this front answers them. */
  readonly onChallenges: (challenges: readonly Challenge[]) => Promise<void>
}

export type AcmeConfig = Pick<Config, 'store' | 'listeners'> & SealConfig

/** Domain → text of its note. */
export type AcmeTexts = ReadonlyMap<string, string>

/** The failed attempts to obtain a certificate. */
export interface AcmeFailures {
  readonly domain: string
  /** Number of consecutive failures. */
  readonly times: number
}

type AcmeSettings = NonNullable<NonNullable<Extract<Listener, { http: string }>['tls']>['acme']>

interface Domain {
  readonly name: string
  directory: string
  email: string | undefined
  externalAccount: AcmeSettings['externalAccount']
  /** When to renew the certificate in use. Each front asks the authority itself. */
  renewal: (Renewal & { readonly cert: string }) | undefined
  /** The text of the note in the store, perhaps encrypted (see `NoteSeal`). Undefined: the store has none. */
  text: string | undefined
  note: DomainNote
  issued: Certificate | undefined
}

/** The front reads the notes this often. */
const READ_MS = 5_000
/** How long a starting front waits for its certificates before it serves without them. */
const FIRST_READ_MS = 5_000
const FIRST_READ_PAUSE_MS = 200
/** Time after which all fronts have read a new note and answer its challenge. */
const PROPAGATION_MS = 2 * READ_MS
/** Pause before an authority that did not answer is asked again. */
const RENEWAL_RETRY_MS = 3_600_000

/** Let's Encrypt allows an account 300 orders at once, and then one each 36 s. All fronts share the account. */
const ORDERS_AT_ONCE = 250
const ORDER_INTERVAL_MS = 36_000

class NoteChangedError extends Error {}

/**
 * Obtains certificates by ACME. All fronts share them as notes in the store. The front that first writes an order
 * into the note works on it. If that front dies, another one places a new order.
 */
export class Acme {
  readonly #deps: AcmeDeps
  readonly #notes: FrontNotes
  readonly #seal: NoteSeal
  readonly #inheritedTexts: AcmeTexts
  readonly #arrivals = new Arrivals()
  /** Only then can a front answer a probe. */
  #hasPort80 = false
  #domains: ReadonlyMap<string, Domain> = new Map()
  /** By authority: the `NoteSeal.keyId` for which the note of its account needs no more work. */
  readonly #sealedAccounts = new Map<string, string>()
  /** The domain for which this front has an order. */
  #ordering: Domain | undefined
  /** Resolves when this front answers the latest challenges. */
  #answering: Promise<void> | undefined
  /** Wall clock: from then on, `ORDERS_AT_ONCE` are possible again. */
  #refilledMs = 0
  /** Why the notes could not be read. */
  #fault: string | undefined
  #reading: Promise<boolean> | undefined
  #hasRead = false
  #timer: TimerHandle | undefined
  /** Wall clock. */
  readonly #startedMs: number
  #state: 'new' | 'started' | 'stopped' = 'new'

  /** `known`: from the previous process, or the local copies. */
  constructor(
    deps: AcmeDeps,
    init: { readonly config: AcmeConfig; readonly known?: AcmeTexts | undefined },
  ) {
    this.#deps = deps
    this.#startedMs = deps.world.clock.wallMs()
    this.#notes = new FrontNotes(deps, init.config)
    this.#seal = new NoteSeal(init.config)
    this.#inheritedTexts = init.known ?? new Map()
  }

  /** Applies the configuration. Each domain of its listeners needs a certificate. */
  set(config: AcmeConfig): void {
    this.#notes.setUrl(config.store)
    this.#seal.terms = config
    const { listeners } = config
    const domains = new Map<string, Domain>()
    for (const listener of listeners) {
      const terms = tlsOf(listener)?.acme
      for (const name of terms?.domains ?? []) {
        if (domains.has(name)) continue
        const { directory, email, externalAccount } = terms!
        const domain = this.#domains.get(name) ?? {
          name,
          renewal: undefined,
          ...this.#parse(this.#inheritedTexts.get(name), name),
        }
        domains.set(name, Object.assign(domain, { directory, email, externalAccount }))
      }
    }
    this.#domains = domains
    this.#hasPort80 = listeners.some(
      (each) => 'http' in each && parseAddress(each.http)?.port === 80,
    )
    this.#publish()
  }

  /** Resolves when the stored certificates are in use. Retries for `FIRST_READ_MS` if some are missing. */
  async load(): Promise<void> {
    const { clock } = this.#deps.world
    const untilMs = clock.nowMs() + FIRST_READ_MS
    const isMissing = [...this.#domains.values()].some(({ issued }) => issued === undefined)
    // A store that hangs must not keep the front from starting.
    const late = setTimeout(isMissing ? FIRST_READ_MS : FIRST_READ_PAUSE_MS, false, { ref: false })
    while (!(await Promise.race([this.#read(), late])) && isMissing && clock.nowMs() < untilMs) {
      // Unlike a timer of the clock, this one keeps the process alive, which does not serve yet.
      await setTimeout(FIRST_READ_PAUSE_MS)
    }
  }

  /** Starts to obtain missing certificates and to read the notes of other fronts. */
  start(): void {
    if (this.#state !== 'new') return
    this.#state = 'started'
    void this.#run()
  }

  stop(): void {
    this.#state = 'stopped'
    this.#timer?.cancel()
    void this.#notes.close()
  }

  /**
   * It has no certificate, and cannot get one from the store. A front that waits for its first order does not count:
   * if it were not ready, the challenge of the authority would never reach it.
   */
  get lacksCertificates(): boolean {
    if (this.#domains.size === 0 || (this.#hasRead && this.#fault === undefined)) return false
    return [...this.#domains.values()].every(({ issued }) => issued === undefined)
  }

  get texts(): AcmeTexts {
    return new Map(
      [...this.#domains.values()].flatMap(({ name, text }) =>
        text === undefined ? [] : [[name, text]],
      ),
    )
  }

  notes(): string[] {
    const failed = [...this.#domains.values()].flatMap(({ name, note, issued }) => {
      if (note.failed === undefined)
        return issued === undefined ? [`${name} has no certificate yet`] : []
      const state = issued === undefined ? 'has no certificate' : 'keeps its old certificate'
      const nextMs = note.failed.atMs + retryMsOf(note.failed, this.#startedMs)
      return [`${name} ${state}: ${note.failed.why}; next attempt at ${dateOf(nextMs)} UTC`]
    })
    return this.#fault === undefined
      ? failed
      : [...failed, `certificates in the store cannot be read: ${this.#fault}`]
  }

  failures(): AcmeFailures[] {
    return Array.from(this.#domains.values(), ({ name, note }) => ({
      domain: name,
      times: note.failed?.times ?? 0,
    }))
  }

  async #run(): Promise<void> {
    const isRead = await this.#read()
    if (this.#state === 'stopped') return
    if (isRead) {
      await this.#updateRenewal()
      this.#orderNext()
      void this.#retryArrived()
    }
    this.#timer = this.#deps.world.clock.after(READ_MS, () => void this.#run())
  }

  /** Returns whether the notes could be read. */
  #read(): Promise<boolean> {
    this.#reading ??= this.#readNotes().finally(() => {
      this.#reading = undefined
    })
    return this.#reading
  }

  async #readNotes(): Promise<boolean> {
    // The note of this front's running order is only changed by the order.
    const domains = [...this.#domains.values()].filter((domain) => domain !== this.#ordering)
    try {
      const known = domains.map(({ name, text }) => [noteName(name), digestOf(text)])
      const changed = await this.#notes.changed(Object.fromEntries(known))
      let isChanged = false
      for (const domain of domains) {
        const text = changed[noteName(domain.name)]
        if (text === undefined || domain === this.#ordering) continue
        // The store is new: write the certificate in use to it.
        if (text === null)
          await this.#notes.change({ name: noteName(domain.name), text: domain.text! })
        else Object.assign(domain, this.#parse(text, domain.name))
        isChanged = true
      }
      await this.reseal()
      if (isChanged) this.#publish()
      this.#fault = undefined
      this.#hasRead = true
      return true
    } catch (thrown) {
      const { message } = thrown as Error
      if (this.#fault === undefined)
        this.#deps.log.warn(
          { why: message },
          'the certificates obtained by ACME cannot be read from the store; check the store',
        )
      this.#fault = message
      return false
    }
  }

  #publish(): void {
    const domains = [...this.#domains.values()]
    const challenges = domains.flatMap(({ note }) => note.order?.challenge ?? [])
    this.#answering = this.#deps.onChallenges([...challenges, ...this.#probes()])
    this.#deps.onIssued(
      new Map(domains.flatMap(({ name, issued }) => (issued ? [[name, issued]] : []))),
    )
  }

  #probes(): Probe[] {
    if (!this.#hasPort80) return []
    return [...this.#domains.values()].flatMap(({ name, note }) => probeOf(name, note) ?? [])
  }

  /** The pauses between attempts begin anew for a domain that has come to lead here. */
  async #retryArrived(): Promise<void> {
    const { log, world } = this.#deps
    const name = await this.#arrivals.next(this.#probes(), world.clock.nowMs())
    const domain = this.#domains.get(name ?? '')
    if (domain?.note.failed === undefined || domain === this.#ordering) return
    log.info({ domain: name }, 'the domain now leads to this cluster')
    const failed = { ...domain.note.failed, times: 0 }
    const note = { ...domain.note, challenge: 'http-01', failed } as const
    await this.#write(domain, note).catch(() => {
      domain.note = note
    })
  }

  /** Asks the authority when to renew one certificate. */
  async #updateRenewal(): Promise<void> {
    const { log, world } = this.#deps
    const nowMs = world.clock.wallMs()
    const due = [...this.#domains.values()].find(
      ({ issued, note, directory, renewal }) =>
        issued !== undefined &&
        note.issued?.directory === directory &&
        (renewal?.cert !== issued.cert || nowMs >= renewal.pollAtMs),
    )
    if (due === undefined) return
    const { name, directory, renewal } = due
    const { cert } = due.issued!
    const renewalInfo = await fetchRenewal(
      { directory, cert },
      { nowMs, random: world.random },
    ).catch(({ message }: Error): Renewal => {
      log.debug({ domain: name, why: message }, 'the authority does not say when to renew')
      const atMs = renewal?.cert === cert ? renewal.atMs : undefined
      return { atMs, pollAtMs: nowMs + RENEWAL_RETRY_MS }
    })
    due.renewal = { ...renewalInfo, cert }
  }

  /** Places the next order that is due, one at a time. */
  #orderNext(): void {
    if (this.#ordering !== undefined) return
    const moment = { nowMs: this.#deps.world.clock.wallMs(), startedMs: this.#startedMs }
    if (this.#refilledMs - moment.nowMs > ORDERS_AT_ONCE * ORDER_INTERVAL_MS) return
    const due = [...this.#domains.values()].find(({ note, issued, directory, renewal }) => {
      const renewalMs = renewal?.cert === issued?.cert ? renewal?.atMs : undefined
      return (
        isDue(note, issued, { directory, renewalMs, ...moment }) && !this.#isOrderedElsewhere(note)
      )
    })
    if (due === undefined) return
    this.#ordering = due
    const fronts = this.#deps.membership.members().filter(({ role }) => role === 'front').length
    this.#refilledMs =
      Math.max(this.#refilledMs, moment.nowMs) + ORDER_INTERVAL_MS * Math.max(1, fronts)
    void this.#order(due).finally(() => {
      this.#ordering = undefined
    })
  }

  #isOrderedElsewhere({ order }: DomainNote): boolean {
    const { membership, world } = this.#deps
    // This process has no other order, so its own entry is of a previous process.
    if (order === undefined || order.front === membership.selfId) return false
    return isActive(order, membership.member(order.front), world.clock.wallMs() - this.#startedMs)
  }

  async #order(domain: Domain): Promise<void> {
    const { log, world, membership } = this.#deps
    const { name, directory, email, externalAccount, note, issued: old } = domain
    const type = challengeOf(domain.note)
    const context = { domain: name, directory, challenge: type }
    const order = {
      front: membership.selfId,
      boot: membership.member(membership.selfId)?.boot ?? 0,
    }
    let waitMs: number | undefined
    try {
      await this.#write(domain, { ...domain.note, order })
      log.info(context, 'ordering a certificate')
      const issued = await orderCertificate({
        directory,
        email,
        externalAccount,
        // After a failure, the authority may already count the old certificate as replaced.
        replaces:
          old !== undefined && domain.renewal?.atMs !== undefined && note.failed === undefined
            ? renewalIdOf(old.cert)
            : undefined,
        domain: name,
        type,
        accountKey: await this.#accountKey(directory),
        publish: async (challenge) => {
          await this.#write(domain, { ...domain.note, order: { ...order, challenge } })
          await (this.#hasOtherFronts() ? sleep(world.clock, PROPAGATION_MS) : this.#answering)
        },
        onRefusal: (ms) => {
          waitMs = ms
        },
      })
      await this.#write(domain, { issued: { ...issued, directory }, challenge: type })
      log.info(context, 'obtained a certificate')
    } catch (thrown) {
      if (thrown instanceof NoteChangedError || this.#state === 'stopped') return
      // Errors of HTTP clients contain their requests, so only the message is logged.
      const why = (thrown as Error).message || String(thrown)
      const atMs = world.clock.wallMs()
      const untilMs = waitMs && atMs + waitMs
      const failed = afterFailure(domain.note, { directory, atMs, why, untilMs })
      const retryMs = retryMsOf(failed.failed!, this.#startedMs)
      log.error(
        { ...context, why, retryMs },
        'could not obtain a certificate by ACME; the front will try again',
      )
      await this.#write(domain, failed).catch(() => {
        // The other fronts do not see the failure, but this one does.
        domain.note = failed
      })
    }
  }

  /** Throws `NoteChangedError` when another front has changed the note. */
  async #write(domain: Domain, note: DomainNote): Promise<void> {
    const text = this.#seal.encrypt(noteName(domain.name), JSON.stringify(note))
    if (!(await this.#notes.change({ name: noteName(domain.name), text, before: domain.text }))) {
      throw new NoteChangedError()
    }
    Object.assign(domain, this.#parse(text, domain.name))
    this.#publish()
  }

  /** Encrypts the notes anew if the configuration has changed. This must happen before an old key is removed. */
  async reseal(): Promise<void> {
    const domains = [...this.#domains.values()].filter(({ text }) => text !== undefined)
    const later = (err: unknown): void =>
      this.#deps.log.debug({ err }, 'a note is not sealed anew yet')
    for (const directory of new Set(domains.map((domain) => domain.directory))) {
      await this.#resealAccount(directory).catch(later)
    }
    for (const domain of domains) {
      const { text, note, issued } = domain
      // The front that works on an order writes the note itself.
      if (issued === undefined || note.order !== undefined) continue
      if (!this.#seal.isCurrent(text!)) await this.#write(domain, note).catch(later)
    }
  }

  async #resealAccount(directory: string): Promise<void> {
    const { keyId } = this.#seal
    if (this.#sealedAccounts.get(directory) === keyId) return
    const { name, before, key } = await this.#readAccount(directory)
    if (before && key && !this.#seal.isCurrent(before)) {
      const text = this.#seal.encrypt(name, key)
      if (!(await this.#notes.change({ name, text, before }))) return
    }
    this.#sealedAccounts.set(directory, keyId)
  }

  #parse(text: string | undefined, name: string): Pick<Domain, 'text' | 'note' | 'issued'> {
    const note = parseNote(text && this.#seal.decrypt(noteName(name), text))
    return { text, note, issued: issuedIn(note, name) }
  }

  /** All fronts and domains share one account with each authority. */
  async #accountKey(directory: string): Promise<string> {
    const { name, before, key: known } = await this.#readAccount(directory)
    if (known) return known
    const key = newAccountKey()
    if (await this.#notes.change({ name, text: this.#seal.encrypt(name, key), before })) return key
    // Another front has created the account key first.
    return (await this.#readAccount(directory)).key || key
  }

  /** `key` is missing if there is none that can be read. */
  async #readAccount(
    directory: string,
  ): Promise<{ name: string; before: string | undefined; key: string | undefined }> {
    const name = `acme-account ${directory}`
    const before = (await this.#notes.changed({ [name]: '' }))[name] ?? undefined
    return { name, before, key: before && this.#seal.decrypt(name, before) }
  }

  #hasOtherFronts(): boolean {
    const { membership } = this.#deps
    return membership.members().some(({ role, id }) => role === 'front' && id !== membership.selfId)
  }
}

function newAccountKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return String(privateKey.export({ type: 'pkcs8', format: 'pem' }))
}

function noteName(domain: string): string {
  return `acme ${domain}`
}

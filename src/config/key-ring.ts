import { AriesError } from '../base/errors.ts'
import { reasonOf } from '../base/files.ts'
import { applyKeyOrder, keyId, openOrder } from '../base/keys.ts'
import type { Logger } from '../base/log.ts'
import type { Clock } from '../base/world.ts'
import { writeKeyFile } from './keys.ts'
import type { Config } from './schema.ts'

/** Time limit for a changed key file to be detected and its keys to reach every process. */
const IN_FORCE_TIMEOUT_MS = 30_000

export interface KeysInfo {
  readonly id: string
  /** Ids of the keys. The first is used to encrypt and authenticate, all are accepted. */
  readonly accepts: readonly string[]
  /** Whether `aries keys` can change the keys, because they are in a key file or came by certificate. */
  readonly file: boolean
  /** Set if the member received the keys from other members by its certificate. */
  readonly certificate?: boolean
  /** Received gossip packets, by the id of the key that encrypted them. */
  readonly opened: Readonly<Record<string, number>>
}

interface KeyRingDeps {
  readonly log: Logger
  readonly clock: Clock
  /** Distributes the keys to every process of this member. */
  readonly apply: (keys: readonly string[]) => Promise<void>
  readonly opened: () => ReadonlyMap<string, number>
  /** Seals anew what is stored under another key than the first. Throws `ARIES_E_KEYS`. */
  readonly beforeRemoval?: () => Promise<void>
  /** Keys that the member received by its certificate. */
  readonly keysInMemory?: {
    readonly areOnlyInMemory: boolean
    /** Replaces the keys in the configuration, like a change of the key file. */
    set(keys: readonly string[]): void
  }
}

/** The active keys of this member. `aries keys` changes the key file, which the member then reloads. */
export class KeyRing {
  readonly #deps: KeyRingDeps
  readonly #id: string
  #config: Config
  #keys: readonly string[]
  #applying: Promise<void> = Promise.resolve()
  #changed = Promise.withResolvers<void>()

  constructor(deps: KeyRingDeps, init: { id: string; config: Config }) {
    this.#deps = deps
    this.#id = init.id
    this.#config = init.config
    this.#keys = init.config.keys
  }

  /** The active keys. The first is sent, all are accepted. Empty: no authentication. */
  get keys(): readonly string[] {
    return this.#keys
  }

  get info(): KeysInfo {
    const accepts = this.#keys.map(keyId)
    const areOnlyInMemory = this.#deps.keysInMemory?.areOnlyInMemory === true
    const file = this.#config.keyFile !== undefined || areOnlyInMemory
    const opened = Object.fromEntries(this.#deps.opened())
    return { id: this.#id, accepts, file, ...(areOnlyInMemory && { certificate: true }), opened }
  }

  /** Applies changed keys. A change between no keys and some keys needs a restart. */
  setConfig(config: Config): Promise<void> {
    this.#config = config
    const { keys } = config
    if ((keys.length === 0) === (this.#keys.length === 0)) {
      this.#applying = this.#applying.then(() => this.#apply(keys))
    }
    return this.#applying
  }

  /**
   * Executes an order from `aries keys` and resolves when it has taken effect. Throws
   * `ARIES_E_UNAUTHORIZED`, `ARIES_E_TIMEOUT`, or `ARIES_E_KEYS` if it is not possible.
   */
  async order(sealed: string): Promise<KeysInfo> {
    const order = openOrder(this.#keys, sealed)
    if (order?.member !== this.#id) {
      throw new AriesError(
        'ARIES_E_UNAUTHORIZED',
        `the key change is for another member, or was not encrypted with a key that ${this.#id} has`,
      )
    }
    const wanted = applyKeyOrder(this.#keys, order)
    if (typeof wanted === 'string') throw new AriesError('ARIES_E_KEYS', `${this.#id}: ${wanted}`)
    if (same(wanted, this.#keys)) return this.info
    const { keyFile } = this.#config
    const keysInMemory = this.#deps.keysInMemory?.areOnlyInMemory
      ? this.#deps.keysInMemory
      : undefined
    if (keyFile === undefined && keysInMemory === undefined) {
      throw new AriesError(
        'ARIES_E_KEYS',
        `${this.#id} has its key in the configuration, not in a key file, so the key cannot be rotated; move the key to a file and set \`keyFile\``,
      )
    }
    if (!same(order.has, this.#keys.map(keyId))) {
      throw new AriesError(
        'ARIES_E_KEYS',
        `the keys of ${this.#id} have changed in the meantime; run the command again`,
      )
    }
    if (order.do === 'remove') await this.#deps.beforeRemoval?.()
    try {
      if (keyFile === undefined) keysInMemory!.set(wanted)
      else await writeKeyFile(keyFile, wanted)
    } catch (error) {
      const words = `${this.#id} cannot change its key file: ${reasonOf(error)}`
      throw new AriesError('ARIES_E_KEYS', words, { cause: error })
    }
    await this.#waitUntilActive(wanted)
    return this.info
  }

  async #apply(keys: readonly string[]): Promise<void> {
    if (same(keys, this.#keys)) return
    try {
      await this.#deps.apply(keys)
      this.#keys = keys
      this.#deps.log.info({ keyIds: keys.map(keyId) }, 'the keys have changed')
    } catch (error) {
      this.#deps.log.error(
        { err: error },
        'the changed keys did not take effect, so this member may still use the old cluster keys; `aries keys status` shows the keys of each member',
      )
    }
    this.#changed.resolve()
    this.#changed = Promise.withResolvers<void>()
  }

  async #waitUntilActive(wanted: readonly string[]): Promise<void> {
    let isTimedOut = false
    const limit = this.#deps.clock.after(IN_FORCE_TIMEOUT_MS, () => {
      isTimedOut = true
      this.#changed.resolve()
    })
    while (!same(wanted, this.#keys) && !isTimedOut) await this.#changed.promise
    limit.cancel()
    if (isTimedOut)
      throw new AriesError(
        'ARIES_E_TIMEOUT',
        `${this.#id} does not use the new keys yet; run \`aries keys rotate\` again`,
      )
  }
}

function same(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((each, i) => each === b[i])
}

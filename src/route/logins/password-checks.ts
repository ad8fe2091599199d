import { createHmac, randomBytes } from 'node:crypto'
import { limitError } from '../../base/limits.ts'
import { isPassword } from '../../base/passwords.ts'

/** Most cached results, for right and for wrong passwords each. */
const KNOWN_MAX = 10_000
/** Longest queue of checks: of one client, and of all. */
const CLIENT_WAITING_MAX = 200
const WAITING_MAX = 2_000

interface Waiting {
  readonly password: string
  readonly hash: string
  readonly done: (isRight: Promise<boolean>) => void
}

/**
 * Checks passwords. Password hashes are slow on purpose, so results are cached under a keyed hash of the password.
 * Checks run one at a time, because they share their threads with file and DNS requests. Clients are served
 * round-robin, so that one who guesses passwords does not delay the others.
 */
export class PasswordChecks {
  readonly #secret = randomBytes(32)
  readonly #right = new Set<string>()
  readonly #wrong = new Set<string>()
  readonly #running = new Map<string, Promise<boolean>>()
  /** Client → its queue. The next client in turn comes first. */
  readonly #waiting = new Map<string, Waiting[]>()
  #isBusy = false

  /** Throws `ARIES_E_OVERLOADED` when too many passwords wait. */
  check(password: string, hash: string, client: string): boolean | Promise<boolean> {
    const id = createHmac('sha256', this.#secret).update(`${hash}\0${password}`).digest('base64')
    if (this.#right.has(id)) return true
    if (this.#wrong.has(id)) return false
    const running = this.#running.get(id)
    if (running !== undefined) return running
    const own = this.#waiting.get(client) ?? []
    if (own.length >= CLIENT_WAITING_MAX || this.#running.size >= WAITING_MAX) {
      throw limitError(
        'fixed.passwordChecks',
        'ARIES_E_OVERLOADED',
        'too many passwords are waiting to be checked; try again shortly',
      )
    }
    const { promise, resolve } = Promise.withResolvers<boolean>()
    own.push({ password, hash, done: resolve })
    this.#waiting.set(client, own)
    const checked = promise
      .then((isRight) => {
        remember(isRight ? this.#right : this.#wrong, id)
        return isRight
      })
      .finally(() => this.#running.delete(id))
    this.#running.set(id, checked)
    this.#next()
    return checked
  }

  #next(): void {
    const [turn] = this.#waiting
    if (this.#isBusy || turn === undefined) return
    const [client, own] = turn
    const { password, hash, done } = own.shift()!
    this.#waiting.delete(client)
    if (own.length > 0) this.#waiting.set(client, own)
    this.#isBusy = true
    const isRight = isPassword(password, hash).finally(() => {
      this.#isBusy = false
      this.#next()
    })
    done(isRight)
  }
}

/** Forgets the oldest entry when the set is full. */
function remember(known: Set<string>, id: string): void {
  if (known.size >= KNOWN_MAX) known.delete(known.values().next().value!)
  known.add(id)
}

/**
 * Writes under conditions. S3 knows only "if there is none" and "if it has this ETag". So the conditions are checked on
 * the object that is there, and the store is asked to replace only that one.
 */
import { randomUUID } from 'node:crypto'
import { type Conditions, isMet } from './conditions.ts'
import type { Content } from './content.ts'
import type { Metadata } from './metadata.ts'
import type { Details } from './object.ts'
import { headOf, putObject } from './requests.ts'
import { type BucketStore, isAbsent, isRepeatable, StoreError } from './store.ts'

/** How often a put begins again because others have replaced the object, while its conditions still hold. */
const ROUNDS_MAX = 20
/** How long the result of a probe counts: the store may be replaced behind its address. */
const PROBE_AGE_MS = 3_600_000
const PROBE = '.aries-probe-'
const PRECONDITION_FAILED = 412
const NOT_IMPLEMENTED = 501

/** What makes a write over an existing object fail, in a store that heeds the header. */
const FAILING = { 'if-none-match': '*', 'if-match': `"${'0'.repeat(32)}"` }
type ConditionHeader = keyof typeof FAILING

/** Whether the object only finds out what the store can do. */
export function isProbe(key: string): boolean {
  return key.startsWith(PROBE, key.lastIndexOf('/') + 1)
}

interface ConditionalPut {
  readonly conditions: Conditions
  readonly metadata: Metadata
  readonly content: () => Promise<Content>
}

export class ConditionalPuts {
  readonly #store: BucketStore
  #probe: { readonly ignored: Promise<readonly string[]>; readonly untilMs: number } | undefined

  constructor(store: BucketStore) {
    this.#store = store
  }

  /** Resolves with null only if the conditions do not hold and nothing was stored. */
  async put(key: string, put: ConditionalPut): Promise<Details | null> {
    let stored = await headOf(this.#store, 'put', key)
    if (!isMet(put.conditions, stored)) return null
    const metadata = { ...put.metadata, putId: randomUUID() }
    const content = await put.content()
    for (let round = 1; ; round++) {
      const header = stored ? 'if-match' : 'if-none-match'
      await this.#checkHeeded(header, key)
      try {
        const unchanged = { [header]: stored ? `"${stored.etag}"` : '*' }
        return await putObject(this.#store, key, { metadata, content, headers: unchanged })
      } catch (error) {
        if (!(error instanceof StoreError && (isConflict(error) || error.mayBeApplied))) throw error
        stored = await headOf(this.#store, 'put', key)
        if (stored?.putId === metadata.putId) return stored
        if (error.mayBeApplied) {
          const why = `the S3 store failed, and the object may have been stored: ${error.code}`
          throw new StoreError('put', 'InternalError', why)
        }
        if (!isMet(put.conditions, stored)) return null
        if (round === ROUNDS_MAX || !isRepeatable(content.body)) throw error
      }
    }
  }

  /** Some stores, such as Garage, ignore the header. All who write at once would then succeed. */
  async #checkHeeded(header: ConditionHeader, key: string): Promise<void> {
    if (!this.#probe || this.#probe.untilMs < performance.now()) {
      const ignored = this.#findIgnored(key)
      this.#probe = { ignored, untilMs: performance.now() + PROBE_AGE_MS }
      ignored.catch(() => (this.#probe = undefined))
    }
    if (!(await this.#probe.ignored).includes(header)) return
    const why = `onlyIf needs a store with conditional writes, and this S3 store does not heed ${header}`
    throw new StoreError('put', 'NotImplemented', why)
  }

  /** Tries the headers on an empty object. It is near `beside`, because a key may have rights for some folders only. */
  async #findIgnored(beside: string): Promise<string[]> {
    const key = `${/^.{0,200}\//s.exec(beside)?.[0] ?? ''}${PROBE}${randomUUID()}`
    const write = (headers = {}): Promise<unknown> =>
      this.#store.send({ name: 'put', method: 'PUT', key, headers, body: new Uint8Array() })
    try {
      await write()
      const ignored: string[] = []
      for (const [header, value] of Object.entries(FAILING)) {
        try {
          await write({ [header]: value })
        } catch (error) {
          const status = error instanceof StoreError ? error.status : undefined
          if (status === PRECONDITION_FAILED) continue
          if (status !== NOT_IMPLEMENTED) throw error
        }
        ignored.push(header)
      }
      return ignored
    } finally {
      await this.#store.send({ name: 'put', method: 'DELETE', key }).catch(() => undefined)
    }
  }
}

/** Whether another client has changed the object, or deleted it, since it was checked. */
function isConflict(error: StoreError): boolean {
  const { status, code } = error
  return status === PRECONDITION_FAILED || code === 'ConditionalRequestConflict' || isAbsent(error)
}

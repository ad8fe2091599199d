/** A member's part in `aries env`: seals and opens the values of the ledger, and keeps them sealed with the key in use. */
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { ProjectVariables, Values } from '../../base/project-variables.ts'
import { currentEnvironment } from '../../config/environment.ts'
import type { Config } from '../../config/schema.ts'
import { NoteSeal } from '../../front/acme/note-seal.ts'
import type { SealedVariables } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { VariablesInfo } from '../shared/steps.ts'
import { resealed } from '../shared/variables.ts'
import type { LedgerCopy } from './ledger-copy.ts'
import { ledgerInStore } from './peers.ts'

interface Sources {
  readonly copy: LedgerCopy
  readonly keys: readonly string[]
  load(release: string): Promise<Config>
}

/** Each failed try means that another member has written the ledger. */
const RESEAL_TRIES_MAX = 5

/** Keeps a sealed value from being used under another name, or as a certificate. */
const noteOf = (name: string): string => `variable ${name}`

/** Throws unless the keys open all values. */
export function openVariables(
  variables: SealedVariables | undefined,
  keys: readonly string[],
): ProjectVariables | undefined {
  if (!variables) return undefined
  const { values, closed } = opened(variables.sealed, keys)
  if (closed.length === 0) return { id: variables.id, values }
  return refuse(
    `the values of ${closed.join(', ')} are sealed with a cluster key that this member lacks; add that key after the present one, or set or unset them all with one \`aries env\``,
  )
}

function opened(sealed: Values, keys: readonly string[]): { values: Values; closed: string[] } {
  const seal = new NoteSeal({ keys })
  const values: Record<string, string> = {}
  const closed: string[] = []
  for (const [name, text] of Object.entries(sealed)) {
    const value = seal.decrypt(noteOf(name), text)
    if (value === undefined) closed.push(name)
    else values[name] = value
  }
  return { values, closed }
}

export class MemberVariables {
  readonly #sources: Sources
  /** A rotation may take the old key away before this member has the ledger that is sealed with the new one. */
  #last: ProjectVariables | undefined

  constructor(sources: Sources) {
    this.#sources = sources
  }

  /** Throws, see `openVariables`. */
  get accepted(): ProjectVariables | undefined {
    const { copy, keys } = this.#sources
    if (copy.ledger.variables?.id !== this.#last?.id)
      this.#last = openVariables(copy.ledger.variables, keys)
    return this.#last
  }

  /** Why the member cannot open the accepted values. */
  get problem(): string | undefined {
    try {
      void this.accepted
      return undefined
    } catch (error) {
      return toAriesError(error).message
    }
  }

  /** The values with which this attempt runs the code. */
  of(token: string): ProjectVariables | undefined {
    const { copy, keys } = this.#sources
    const tried = copy.ledger.triedVariables
    return tried?.id === token ? openVariables(tried, keys) : this.accepted
  }

  /** Leaves out the values that the variables have already. */
  seal(values: Values): Values {
    const { copy, keys } = this.#sources
    const seal = new NoteSeal({ keys })
    const present = opened(copy.ledger.variables?.sealed ?? {}, keys).values
    const changed = Object.entries(values).filter(([name, value]) => present[name] !== value)
    return Object.fromEntries(
      changed.map(([name, value]) => [name, seal.encrypt(noteOf(name), value)]),
    )
  }

  async info(): Promise<VariablesInfo> {
    const { copy, keys } = this.#sources
    const sealed = copy.ledger.variables?.sealed ?? {}
    const own = await currentEnvironment()
    const overriding = Object.keys(sealed).filter((name) => Object.hasOwn(own, name))
    return { overriding, closed: opened(sealed, keys).closed }
  }

  /** The variables in the store of a first release, as after new machines were given a backup. */
  async inStoreOf(release: string, log: Logger): Promise<{ sealed: Values; closed: string[] }> {
    // The check of the release reports why it cannot be loaded, or its store cannot be opened.
    const ledger = await this.#sources
      .load(release)
      .then(({ store }) => ledgerInStore(store, log))
      .catch(() => undefined)
    const sealed = ledger?.variables?.sealed ?? {}
    return { sealed, closed: opened(sealed, this.#sources.keys).closed }
  }

  /** Seals all values with the key in use. Throws `ARIES_E_KEYS`. */
  async reseal(): Promise<void> {
    const { copy, keys } = this.#sources
    const seal = new NoteSeal({ keys })
    const anew = (name: string, text: string, id: string): string => {
      if (seal.isCurrent(text)) return text
      const value =
        id === this.#last?.id ? this.#last.values[name] : seal.decrypt(noteOf(name), text)
      return value === undefined ? text : seal.encrypt(noteOf(name), value)
    }
    try {
      for (let tries = 0; tries < RESEAL_TRIES_MAX; tries++) {
        const { ledger } = copy
        const next = resealed(ledger, anew)
        if (next === ledger || (await copy.decide(next))) return
      }
      refuse('the ledger of releases changes too often')
    } catch (error) {
      const words = `the variables of \`aries env\` still need the old key, so that key stays: ${toAriesError(error).message}; run the command again`
      throw new AriesError('ARIES_E_KEYS', words)
    }
  }
}

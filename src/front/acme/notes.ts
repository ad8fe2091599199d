import type { Logger } from '../../base/log.ts'
import { realWorld, sample } from '../../base/world.ts'
import type { Membership } from '../../gossip/types.ts'
import type { Store } from '../../store/store.ts'
import {
  type ChangedNotes,
  changedNotes,
  changeNote,
  type KnownNotes,
  NOTES_MAX,
  type NoteChange,
} from '../../wire/front-notes.ts'
import type { Peers } from '../../wire/peers.ts'
import type { Rpc } from '../../wire/rpc.ts'

export interface FrontNotesDeps {
  readonly log: Logger
  readonly membership: Pick<Membership, 'members'>
  /** Undefined: the front opens the store itself. */
  readonly peers?: Pick<Peers, 'call'>
}

/** Most nodes that one call tries. */
const NODES_TRIED_MAX = 3

/**
 * The notes of the fronts in the cluster's store. Only nodes open the store, so a front asks one of
 * them. If the map has no nodes, the front opens the store itself.
 */
export class FrontNotes {
  readonly #deps: FrontNotesDeps
  #url: string
  #localStore: Promise<Store> | undefined

  /** `store`: as in the configuration. */
  constructor(deps: FrontNotesDeps, { store }: { readonly store: string }) {
    this.#deps = deps
    this.#url = store
  }

  setUrl(url: string): void {
    this.#url = url
    this.#localStore?.then((store) => store.setUrl?.(url)).catch(() => undefined)
  }

  async changed(known: KnownNotes): Promise<ChangedNotes> {
    const all = Object.entries(known)
    const changed = {}
    do Object.assign(changed, await this.#changed(Object.fromEntries(all.splice(0, NOTES_MAX))))
    while (all.length > 0)
    return changed
  }

  async #changed(known: KnownNotes): Promise<ChangedNotes> {
    const nodes = this.#nodes()
    if (nodes === undefined) return changedNotes(await this.#store(), known)
    return (await this.#callNodes(nodes, 'frontnotes', { known })).changed
  }

  async change(change: NoteChange): Promise<boolean> {
    const nodes = this.#nodes()
    if (nodes === undefined) return changeNote(await this.#store(), change)
    return (await this.#callNodes(nodes, 'frontnote', change)).written
  }

  async close(): Promise<void> {
    const store = await this.#localStore?.catch(() => undefined)
    await store?.close()
  }

  /** Nodes to ask, in order. Undefined: there are none. */
  #nodes(): string[] | undefined {
    const { membership, peers } = this.#deps
    const nodes = membership.members().filter(({ role }) => role === 'node')
    if (peers === undefined || nodes.length === 0) return undefined
    const alive = nodes.filter(({ state }) => state === 'alive')
    const chosen = sample(realWorld.random, alive.length > 0 ? alive : nodes, NODES_TRIED_MAX)
    return chosen.map(({ id }) => id)
  }

  async #callNodes<N extends 'frontnotes' | 'frontnote'>(
    nodes: readonly string[],
    name: N,
    params: Rpc[N]['params'],
  ): Promise<Rpc[N]['result']> {
    let error: unknown
    for (const node of nodes) {
      try {
        return await this.#deps.peers!.call(node, name, params)
      } catch (thrown) {
        error = thrown
      }
    }
    throw error
  }

  #store(): Promise<Store> {
    this.#localStore ??= this.#open()
    this.#localStore.catch(() => {
      this.#localStore = undefined
    })
    return this.#localStore
  }

  async #open(): Promise<Store> {
    const { openStore } = await import('../../store/drivers/open.ts')
    return openStore({ log: this.#deps.log }, this.#url)
  }
}

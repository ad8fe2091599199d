import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Clock } from '../../base/world.ts'
import type { LoadedWorker, Store } from '../../store/store.ts'
import { closeSections } from '../../worker/sparse-sections.ts'
import type { Changes } from '../../worker/state.ts'
import type { ClassLoader } from './class-loader.ts'

/** A worker's state in memory, loaded from the store or received in a move. */
export interface LoadedState {
  readonly epoch: number
  readonly seq: number
  readonly sections: Iterable<readonly [string, Uint8Array]>
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
  /** Changes by `migrate` that are in `sections` but not in the store. They become the first record. */
  readonly migrated?: Changes | undefined
}

/** The last committed turn of a worker, and the epoch in which it was committed. */
export interface LastTurn {
  readonly epoch: number
  readonly seq: number
}

/** A state that was read ahead is dropped after this time: the claim has failed, as claims take milliseconds. */
const AHEAD_MS = 1_000

interface StateReaderDeps {
  readonly store: Pick<Store, 'load'>
  readonly clock: Clock
  readonly classes: Pick<ClassLoader, 'sectionsFor'>
}

/** `large` has the sections, if the store did not return them at once. */
type Read = LoadedWorker & { readonly large: ReadonlyMap<string, Uint8Array> | undefined }

/**
 * Reads the states of workers that open here. In a failover every step counts, so the state is read while the worker is
 * being claimed. The claim shows whether it is still valid.
 */
export class StateReader {
  readonly #deps: StateReaderDeps
  readonly #readsAhead = new Map<string, Promise<Read | undefined>>()

  constructor(deps: StateReaderDeps) {
    this.#deps = deps
  }

  /** Call it when the node is about to claim the worker from a dead owner. */
  readAhead(id: WorkerId): void {
    const name = formatWorkerId(id)
    const reading = this.#load(id).catch(() => undefined)
    this.#readsAhead.set(name, reading)
    void reading.then((read) => {
      this.#deps.clock.after(AHEAD_MS, () => {
        if (this.#readsAhead.get(name) !== reading) return
        this.#readsAhead.delete(name)
        closeSections(read?.large)
      })
    })
  }

  /** `from`: its last turn at the time of the claim. Throws `ARIES_E_FENCED` if the store has another epoch. */
  async read(id: WorkerId, epoch: number, from: LastTurn | undefined): Promise<LoadedState> {
    const name = formatWorkerId(id)
    const ahead = await this.#readsAhead.get(name)
    this.#readsAhead.delete(name)
    if (ahead && ahead.epoch === from?.epoch && ahead.seq === from.seq)
      return withEpoch(ahead, epoch)
    closeSections(ahead?.large)
    const loaded = await this.#load(id)
    if (loaded?.epoch === epoch) return withEpoch(loaded, epoch)
    closeSections(loaded?.large)
    const found = loaded ? `epoch ${loaded.epoch}` : 'no worker'
    throw new AriesError(
      'ARIES_E_FENCED',
      `cannot read the state of ${name}, because its ownership has changed: epoch ${epoch} was requested, the store has ${found}`,
    )
  }

  /** The state of a worker that this host does not own. */
  readCopy(id: WorkerId): Promise<LoadedState | undefined> {
    const { store, classes } = this.#deps
    return readState(store, id, () => classes.sectionsFor(id.class))
  }

  #load(id: WorkerId): Promise<Read | undefined> {
    const { store, classes } = this.#deps
    return load(store, id, () => classes.sectionsFor(id.class))
  }
}

type NewSections = () => Map<string, Uint8Array> | Promise<Map<string, Uint8Array>>

/** The state that the store has. `newSections` receives a large one. */
export async function readState(
  store: Pick<Store, 'load'>,
  id: WorkerId,
  newSections: NewSections,
): Promise<LoadedState | undefined> {
  const loaded = await load(store, id, newSections)
  return loaded && withEpoch(loaded, loaded.epoch)
}

async function load(
  store: Pick<Store, 'load'>,
  id: WorkerId,
  newSections: NewSections,
): Promise<Read | undefined> {
  let large: Map<string, Uint8Array> | undefined
  const loaded = await store.load(id, async () => {
    closeSections(large)
    large = await newSections()
    return large
  })
  return loaded && { ...loaded, large }
}

function withEpoch({ seq, version, sections, large }: Read, epoch: number): LoadedState {
  return {
    epoch,
    seq,
    version,
    sections: large ?? sections.map(({ name, value }) => [name, value] as const),
  }
}

/** What a member asks of the other members, and of the store. */
import { formatAddress } from '../../base/address.ts'
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { realWorld, sample } from '../../base/world.ts'
import type { ClusterMap } from '../../config/schema.ts'
import { adminHostOf } from '../../config/text/places.ts'
import type { ServingMember } from '../../member/release-follower.ts'
import { changedNotes } from '../../wire/front-notes.ts'
import { type Ledger, ledgerSchema, newest, rankOf } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import { type Peer, StepClient } from '../shared/steps.ts'
import type { MemberRecord, ReleaseFolder } from './folder.ts'

const ASK_MS = 3_000
/** The name of the ledger among the notes of the store. */
const NOTE = 'releases'
const NODES_TRIED_MAX = 3

export function peersIn(map: ClusterMap): Peer[] {
  return (['front', 'node'] as const).flatMap((role) =>
    map[`${role}s`].map((entry) => {
      const address = formatAddress(adminHostOf(entry), entry.admin)
      return { id: entry.id, role, address, isAway: false }
    }),
  )
}

/** The newest ledger of the peers that respond, if it is newer than `own`. */
export async function newerLedger(
  peers: readonly Peer[],
  keys: readonly string[],
  own: Ledger,
): Promise<Ledger> {
  const version = rankOf(own)
  const ask = async (peer: Peer): Promise<Ledger | undefined> => {
    const client = new StepClient(peer, keys, 'brief')
    try {
      return ledgerSchema.safeParse((await client.call('newer', { version }, ASK_MS)).ledger).data
    } catch {
      return undefined
    } finally {
      client.close()
    }
  }
  return newest(await Promise.all(peers.map(ask)))
}

interface Fetching {
  readonly folder: ReleaseFolder
  readonly release: string
  readonly peers: readonly Peer[]
  readonly keys: readonly string[]
  /** See `ReleaseFolder.offer`. */
  readonly record: MemberRecord
}

/** Gets the files that the machine lacks from any peer that has the release. */
export async function fetchRelease(fetching: Fetching): Promise<void> {
  const { folder, release } = fetching
  const failures = await fromAnyPeer(fetching, () => folder.has(release))
  if (!failures) return
  refuse(
    `this member cannot fetch the release ${release} (${failures.slice(-3).join('; ') || 'there is no other member to ask'})`,
  )
}

/** Replaces the files that were changed on the machine. Resolves with a warning if no peer has them as they were pushed. */
export async function repairRelease(fetching: Fetching): Promise<string | undefined> {
  const { folder, release } = fetching
  const changed = await folder.changedFile(release)
  if (changed === undefined || !(await fromAnyPeer(fetching, () => false))) return undefined
  return `${changed} was changed on a machine after its push, and no other machine has the pushed file; push the project again to restore the file`
}

/** Resolves with the failures if no peer has completed the release. `isHere`: another member of the machine has done that. */
async function fromAnyPeer(
  { folder, release, peers, keys, record }: Fetching,
  isHere: () => boolean,
): Promise<string[] | undefined> {
  const failures: string[] = []
  const inOrder = sample(realWorld.random, peers, peers.length)
  for (const peer of inOrder.sort((a, b) => Number(a.isAway) - Number(b.isAway))) {
    if (isHere()) return undefined
    const client = new StepClient(peer, keys, 'brief')
    try {
      const past = await client.call('past', { release }, ASK_MS).catch((error: unknown) => {
        // A running member of 0.9.0 lacks this step, so the release counts as one of that version.
        if (toAriesError(error).code !== 'ARIES_E_BAD_REQUEST') throw error
        return { worksInRelease: false }
      })
      const manifest = await client.stream('manifest', { release })
      const { missing } = await folder.offer(release, manifest, record, past)
      if (missing) {
        const wanted = JSON.stringify(missing)
        await folder.fill(release, await client.stream('send', { release }, wanted))
      }
      if (folder.has(release) && !folder.hasDraft) return undefined
    } catch (error) {
      failures.push(`${peer.id}: ${toAriesError(error).message}`)
    } finally {
      client.close()
    }
  }
  return isHere() ? undefined : failures
}

/** For a node that does not run yet. */
export async function ledgerInStore(url: string, log: Logger): Promise<Ledger | undefined> {
  const { openStore } = await import('../../store/drivers/open.ts')
  const store = await openStore({ log }, url)
  const notes = await changedNotes(store, { [NOTE]: '' }).finally(() => store.close())
  return ledgerSchema.safeParse(JSON.parse(notes[NOTE] ?? 'null')).data
}

/** The ledger in the store, which only nodes open. */
export class StoredLedger {
  readonly #serving: ServingMember

  constructor(serving: ServingMember) {
    this.#serving = serving
  }

  async read(): Promise<{ ledger: Ledger | undefined; text: string | undefined }> {
    const { peers } = this.#serving.member
    const known = { [NOTE]: '' }
    const { changed } = await this.#atAnyNode((node) => peers.call(node, 'frontnotes', { known }))
    const text = changed[NOTE] ?? undefined
    return { text, ledger: text === undefined ? undefined : ledgerSchema.parse(JSON.parse(text)) }
  }

  /** False: the store has another text than `before`. */
  async replace(before: string | undefined, ledger: Ledger): Promise<boolean> {
    const { peers } = this.#serving.member
    const change = { name: NOTE, text: JSON.stringify(ledger), before }
    return (await this.#atAnyNode((node) => peers.call(node, 'frontnote', change))).written
  }

  async #atAnyNode<T>(call: (node: string) => Promise<T>): Promise<T> {
    const { members } = this.#serving.view.cluster()
    const alive = members.filter(({ role, state }) => role === 'node' && state === 'alive')
    let why = 'no node is alive'
    for (const { id } of sample(realWorld.random, alive, NODES_TRIED_MAX)) {
      try {
        return await call(id)
      } catch (error) {
        why = toAriesError(error).message
      }
    }
    return refuse(`a push or rollback needs the store, which cannot be reached: ${why}`)
  }
}

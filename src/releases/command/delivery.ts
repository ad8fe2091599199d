/** Brings a release to the members, and has them check it. Nothing that clients meet changes yet. */
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { bytes, count } from '../../admin/text.ts'
import { parseJson } from '../../base/json.ts'
import {
  bytesOf,
  changesOf,
  contentsOf,
  type FileChanges,
  type Manifest,
  refuse,
  withoutCommon,
} from '../shared/manifest.ts'
import { patchOf } from '../shared/manifest-patch.ts'
import { LONG_STEP_MS, type Offer } from '../shared/steps.ts'
import type { Tools } from './change-terms.ts'
import type { Reached } from './cluster.ts'
import type { Packed } from './pack.ts'
import type { Staging } from './staging.ts'
import { environmentRisk, staleRisk } from './surprises.ts'
import { changeLines } from './texts.ts'

/** A member ends a fetch when its peer falls silent, and the heartbeats notice a silent member. */
const NO_TIME_LIMIT = 0

export class Delivery {
  sentBytes = 0
  readonly #staging: Staging
  readonly #tools: Tools
  /** The manifest of the release that was accepted when the change began. */
  #before: Buffer | undefined
  #patch: Buffer | undefined

  constructor(staging: Staging, tools: Tools) {
    this.#staging = staging
    this.#tools = tools
  }

  async deliver(): Promise<void> {
    const { release, packed, edits } = this.#staging.plan
    const { remark, signal } = this.#tools
    // `aries env` changes no file.
    if (!edits) this.#before = await this.#manifestOf(this.#staging.cluster.ledger.accepted)
    const deliver = async (member: Reached): Promise<void> => {
      if (packed) return this.#send(member, packed)
      // Only a release that does not run yet has its files checked.
      if (edits && member.state.releases.includes(release)) return
      const { warning } = await member.client.call('fetch', this.#staging.push, NO_TIME_LIMIT)
      if (warning) remark(`warning: ${member.id}: ${warning}`)
    }
    // The members of a machine share its folder.
    const byFolder = new Map<string, Promise<void>>()
    const deliverOnce = async (member: Reached): Promise<void> => {
      const { folderId } = member.state
      const first = byFolder.get(folderId)
      if (!first) return byFolder.set(folderId, deliver(member)).get(folderId)
      await first
      // The clone of a machine has the same id if the memory was cloned, too.
      const { releases } = await member.client.call('state', {})
      if (!releases.includes(release)) await deliver(member)
    }
    const served = await this.#staging.cluster
      .some(this.#staging.cluster.members, deliverOnce)
      .finally(() => signal.throwIfAborted())
    const machines = new Set(Array.from(served.keys(), ({ state }) => state.folderId))
    if (packed) remark(`sent ${bytes(this.sentBytes)} to ${count(machines.size, 'machine')}`)
  }

  async #send(member: Reached, { folder, manifest, text, rewritten }: Packed): Promise<void> {
    const { client } = member
    const { push } = this.#staging
    const { signal } = this.#tools
    const { missing = [] } = await this.#offer(member, text)
    if (missing.length === 0) return
    signal.throwIfAborted()
    const entries = missing.map((i) => manifest.entries[i]!)
    const contents = Readable.from(contentsOf(folder, entries, rewritten), {
      objectMode: false,
      signal,
    })
    await client.read(client.stream('fill', push, contents))
    this.sentBytes += bytesOf(entries)
  }

  async #offer({ client, state }: Reached, text: Buffer): Promise<Offer> {
    const { push, cluster } = this.#staging
    const base = cluster.ledger.accepted
    if (this.#before && base && state.knowsPatches && state.releases.includes(base)) {
      this.#patch ??= patchOf(this.#before, text)
      if (this.#patch.length < text.length) {
        const offer = await client.read<Offer>(
          client.stream('offer', { ...push, base }, this.#patch),
        )
        if (!offer.lacksBase) return offer
      }
    }
    return client.read<Offer>(client.stream('offer', push, text))
  }

  async check(): Promise<void> {
    const { members, ledger } = this.#staging.cluster
    const { remark, confirm, signal } = this.#tools
    const { packed, commit } = this.#staging.plan
    // A running member of 0.9.0 expects `knowsPushCommands`.
    const input = { ...this.#staging.push, isRollback: !packed, knowsPushCommands: true }
    const check = ({ client }: Reached) => client.call('check', input, LONG_STEP_MS)
    const [findings, changes] = await Promise.all([
      this.#staging.cluster.some(members, check, { judges: true }),
      this.#changes(),
    ])
    this.#staging.findings = findings
    const all = [...findings.values()]
    for (const line of changeLines(findings, changes)) remark(line)
    signal.throwIfAborted()
    // The release is the one that runs.
    if (this.#staging.plan.edits) return
    const losses = [...new Set(all.flatMap((each) => each.losses))]
    const replaced = all.find((each) => each.replacedClasses)?.replacedClasses
    const risks = [
      ...(packed ? [staleRisk(packed, commit, ledger), environmentRisk(all)] : []),
      losses.length > 0 &&
        `This removes ${losses.join(', ')}, which had traffic in the last 15 minutes.`,
      replaced !== undefined &&
        `The workers of ${replaced.added.join(', ')} start empty, and the state of ${replaced.removed.join(', ')} stays unused in the store. If you have renamed a module, keep its old file name in the configuration, and let that file export the class.`,
      all.some(({ hasLostDirectory }) => hasLostDirectory) &&
        'Outside its linked folders, the tasks and workers of this release will not find the files that they have written to their working directory, and cannot keep new files.',
      // A firewall may admit only the nodes, so this is no objection.
      all.every(({ storeProblem }) => storeProblem) &&
        `The fronts cannot open the store (${all[0]!.storeProblem}). If the new nodes cannot open it either, all later pushes fail, because a push needs the store.`,
    ].filter((risk) => risk !== false)
    if (risks.length > 0 && !(await confirm(`${risks.join(' ')} Go on?`)))
      refuse('the change was not confirmed at the prompt, so the command stops')
  }

  /** This takes a while in a large project, so it runs while the members check the release. Undefined: the changes are not known. */
  async #changes(): Promise<FileChanges | undefined> {
    const { release, packed } = this.#staging.plan
    await nextTurn()
    packed?.remember()
    const text = this.#before && (packed?.text ?? (await this.#manifestOf(release)))
    if (!this.#before || !text) return undefined
    const [before, after] = withoutCommon(this.#before, text).map(
      (each) => parseJson(each) as Manifest | undefined,
    )
    return before && after && changesOf(before, after)
  }

  async #manifestOf(release: string | undefined): Promise<Buffer | undefined> {
    if (release === undefined) return undefined
    const { plan, cluster } = this.#staging
    try {
      return (
        plan.packed?.keptManifestOf(release) ??
        (await buffer(await cluster.members[0]!.client.stream('manifest', { release })))
      )
    } catch {
      // It serves only to list the changed files, and to shorten the offer.
      return undefined
    }
  }
}

/** What the deploys of a node may know of the running push, and may write to the ledger. */
import type { Migrations } from '../../member/release-follower.ts'
import { type Ledger, madeFinal, migrating, type Terms } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Sources } from './sources.ts'

interface Follower {
  readonly sources: Sources
  readonly holder: string | undefined
  readonly staged: StagedPush | undefined
}

export interface StagedPush {
  readonly token: string
  readonly release: string
  /** See `Migrations`. */
  readonly isBehind: boolean
  /** Undefined: the member is a front, which never changes the ledger for a push. */
  readonly terms: Terms | undefined
}

export function migrationsOf(follower: Follower): Migrations {
  const { copy } = follower.sources
  const isFinal = (): boolean =>
    copy.ledger.history.some((each) => each.token === follower.staged?.token && each.isFinal)
  return {
    get releases() {
      return copy.ledger.migrations ?? []
    },
    get accepted() {
      return copy.ledger.accepted
    },
    get acceptedVariables() {
      return copy.ledger.variables?.id
    },
    get isBehind() {
      return follower.staged?.isBehind === true
    },
    get isFinal() {
      return isFinal()
    },
    get awaitsFronts() {
      return follower.staged?.terms?.awaitsFronts === true && !isFinal()
    },
    get isHeld() {
      return follower.holder !== undefined && follower.holder === follower.staged?.token
    },
    add: (release, versions, hasStarted) =>
      amend(follower, release, (ledger) => migrating(ledger, versions, hasStarted)),
    complete: (release) => amend(follower, release, madeFinal),
    load: (release) => follower.sources.load(release),
  }
}

/** Changes the ledger for a deploy of the release, if that deploy belongs to a push that lets nodes do so. */
async function amend(
  follower: Follower,
  release: string,
  change: (ledger: Ledger, terms: Terms) => Ledger,
): Promise<void> {
  const { copy } = follower.sources
  const stage = follower.staged?.release === release ? follower.staged : undefined
  if (!stage && ![copy.ledger.accepted, copy.record.local.accepted].includes(release))
    refuse('the push of this code has ended')
  const terms = stage?.terms
  if (stage && terms) await copy.amend(stage.token, (ledger) => change(ledger, terms))
}

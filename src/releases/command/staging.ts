/** The members of a push or rollback: what each has found in the release, and which of them try it. */
import { TRIAL_MS_DEFAULT } from '../../config/schema/members.ts'
import type { Terms } from '../shared/ledger.ts'
import { type Findings, LONG_STEP_MS } from '../shared/steps.ts'
import type { Plan } from './change-terms.ts'
import type { Cluster, Reached } from './cluster.ts'

export class Staging {
  readonly cluster: Cluster
  readonly plan: Plan
  /** Names the change in each step. */
  readonly push: { readonly token: string; readonly release: string }
  findings = new Map<Reached, Findings>()
  /** Whether clients may have met the release. */
  hasServed = false

  constructor(cluster: Cluster, plan: Plan) {
    this.cluster = cluster
    this.plan = plan
    this.push = { token: cluster.token, release: plan.release }
  }

  /** The running code may be broken, so nothing waits for it. */
  get isUrgent(): boolean {
    const { packed, edits, trialMs } = this.plan
    return !(packed ?? edits) || (this.cluster.isForced && trialMs === 0)
  }

  get terms(): Terms {
    const all = [...this.findings.values()]
    return {
      epoch: all.find(({ epochs }) => (epochs.pushed ?? 0) >= epochs.active)?.epochs.pushed,
      lacksMap: all.every(({ lacksMap }) => lacksMap),
      readsAllStates: this.running('node', ({ needsDeploy }) => needsDeploy).length > 0,
    }
  }

  /** The members that serve now, and will go on serving. */
  running(role: Reached['role'], holds: (findings: Findings) => boolean = () => true): Reached[] {
    return this.cluster.members.filter((member) => {
      const findings = this.findings.get(member)!
      // A node that leaves has to end its copy first, or the copy on the new node would never start.
      const stays =
        !findings.leaves || findings.movedCommands?.some(({ from }) => from.includes(member.id))
      return member.role === role && !member.state.isWaiting && stays && holds(findings)
    })
  }

  get trialMs(): number {
    const { trialMs: asked = TRIAL_MS_DEFAULT } = this.plan
    const [first] = [...this.running('front'), ...this.running('node')]
    if (asked !== 'configured') return asked
    return this.findings.get(first ?? this.cluster.members[0]!)!.trialMs
  }

  /** `awaitsFronts`: see `Terms`. */
  async stage(members: readonly Reached[], awaitsFronts = false): Promise<void> {
    const input = { ...this.push, terms: { ...this.terms, awaitsFronts } }
    const ask = ({ client }: Reached) => client.call('stage', input, LONG_STEP_MS)
    await this.cluster.some(members, ask, { judges: true })
  }

  async unstage(members: readonly Reached[]): Promise<void> {
    await this.cluster.each(members, (member) =>
      member.client.call('unstage', this.push, LONG_STEP_MS).catch(async (error: unknown) => {
        if (!(await this.cluster.isStopping(member))) throw error
      }),
    )
  }
}

export function isStagedForCode({ needsDeploy, addsModules }: Findings): boolean {
  return needsDeploy || addsModules
}

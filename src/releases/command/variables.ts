/** `aries env`. A change of variables is a change to the accepted release, which then runs with other values. */
import { table } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import type { Values } from '../../base/project-variables.ts'
import { wayTo } from '../../wire/admin-connector.ts'
import { outcomeWithoutCommand, runningAttempt } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import { type Edits, edited, withEdits } from '../shared/variables.ts'
import type { Tools } from './change-terms.ts'
import { Cluster } from './cluster.ts'
import { type Access, carryOut, type Output, withCluster } from './commands.ts'

export interface VariablesOrder {
  /** May ask the user. */
  readonly values: () => Promise<Values>
  readonly unset: readonly string[]
  readonly trialMs: number | undefined
  readonly isForced: boolean
}

export function changeVariables(
  { trialMs, isForced, ...order }: VariablesOrder,
  access: Access,
  tools: Tools,
): Promise<Output> {
  return withCluster({ kind: 'env', isForced }, access, tools, async (cluster) => {
    const edits = await editsOf(cluster, order)
    const { accepted: release, history } = cluster.ledger
    const [set, unset] = [Object.keys(edits).filter((name) => edits[name] !== null), order.unset]
    const data = { cluster: cluster.name, set, unset }
    const lines = Object.entries({ set, unset }).flatMap(([how, names]) =>
      names.length > 0 ? `${how} ${names.join(', ')}` : [],
    )
    if (lines.length === 0)
      return { data, text: 'nothing has changed: the cluster has these values' }
    if (release === undefined) {
      const running = runningAttempt(cluster.ledger)
      if (running && (await cluster.isAlive(running)))
        throw new AriesError('ARIES_E_PUSH_RUNS', `${running.by} is still running the first push`)
      await cluster.amend((ledger) => withEdits(ledger, cluster.token, edits))
      return { data, text: [...lines, 'the first push starts with these variables'].join('\n') }
    }
    const { commit } = history.findLast((each) => outcomeWithoutCommand(each) === 'accepted') ?? {}
    const plan = { release, commit, trialMs: trialMs ?? 'configured', edits } as const
    const output = await carryOut(cluster, plan, tools)
    return {
      ...output,
      data: { ...output.data, ...data },
      text: [...lines, output.text].join('\n'),
    }
  })
}

async function editsOf(
  cluster: Cluster,
  { values, unset }: Pick<VariablesOrder, 'values' | 'unset'>,
): Promise<Edits> {
  const old = cluster.members.filter(({ state }) => !state.knowsVariables).map(({ id }) => id)
  if (old.length > 0)
    refuse(
      `${old.join(', ')}: an older version of Aries runs there, which would drop the variables; finish the upgrade with \`aries restart\``,
    )
  const unknown = unset.filter(
    (name) => !Object.hasOwn(cluster.ledger.variables?.sealed ?? {}, name),
  )
  if (unknown.length > 0)
    refuse(`there is no variable ${unknown.join(', ')}; \`aries env list\` shows the names`)
  const set = await values()
  // The member that seals compares the values with those of its ledger, and the user may have taken long.
  await cluster.readLedger()
  await cluster.spread()
  const { sealed } = await cluster.members[0]!.client.call('seal', { values: set })
  const edits = { ...sealed, ...Object.fromEntries(unset.map((name) => [name, null])) }
  edited(cluster.ledger, edits)
  return edits
}

export async function listVariables(
  { admin, keys }: Access,
  { remark }: Pick<Tools, 'remark'>,
): Promise<Output> {
  const cluster = await Cluster.connect(admin, keys)
  try {
    remark(`cluster ${cluster.name} at ${wayTo(admin)}`)
    // Without the store, the members' copies are all there is to show.
    await cluster.readLedger().catch(() => undefined)
    const nodes = cluster.members.filter(
      ({ role, state }) => role === 'node' && state.knowsVariables,
    )
    const infos = await cluster.each(nodes, ({ client }) => client.call('variables', {}))
    const where = (field: 'overriding' | 'closed', name: string): string[] =>
      nodes.filter((_, i) => infos[i]![field].includes(name)).map(({ id }) => id)
    const rows = Object.keys(cluster.ledger.variables?.sealed ?? {})
      .sort()
      .map((name) => ({
        name,
        overridesOn: where('overriding', name),
        unreadableOn: where('closed', name),
      }))
    const noteOf = ({ overridesOn, unreadableOn }: (typeof rows)[number]): string => {
      if (unreadableOn.length > 0) return `sealed with a key that ${unreadableOn.join(', ')} lacks`
      return overridesOn.length > 0
        ? `wins over the machine's value on ${overridesOn.join(', ')}`
        : '-'
    }
    const text = table(
      [
        { title: 'NAME', cell: ({ name }) => name },
        { title: 'NOTE', cell: noteOf },
      ],
      rows,
    )
    return {
      data: rows,
      text: rows.length > 0 ? text : 'no variable is set; `aries env set NAME` sets one',
    }
  } finally {
    await cluster.close()
  }
}

/** `aries restart --command NAME`: one node after another replaces its copies. */
import { copiesText, harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { suggest } from '../base/suggest.ts'
import { changing } from './admin/client.ts'
import type { FinishOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'
import { withProgress } from './terminal/progress.ts'

/** `named`: only the copies on these nodes. */
export async function restartCommand(
  command: string,
  named: readonly string[],
  options: FinishOptions & { readonly dryRun?: boolean },
): Promise<void> {
  const reports = await changing(options, async (client) => {
    const statuses = await client.call('status')
    const nodes = statuses.flatMap(({ id, copies = [] }) =>
      copies.some((copy) => copy.command === command) ? id : [],
    )
    if (nodes.length === 0) {
      const names = new Set(
        statuses.flatMap(({ copies = [] }) => copies.map((each) => each.command)),
      )
      const meant = suggest(command, [...names])
      const hint = meant ? `did you mean \`${harmless(meant)}\`?` : '`aries ps` lists the commands'
      throw new AriesError('ARIES_E_USAGE', `no node runs a command "${command}"; ${hint}`)
    }
    const idle = named.find((id) => !nodes.includes(id))
    if (idle !== undefined)
      throw new AriesError('ARIES_E_USAGE', `${idle} runs no copy of ${command}; see \`aries ps\``)
    const done: { node: string; copies: number }[] = []
    for (const node of options.dryRun ? [] : new Set(named.length > 0 ? named : nodes)) {
      const { copies } = await withProgress(
        async () => `${node} is restarting ${command}`,
        () => client.call('restartCommand', { id: node, command }),
      )
      if (!options.json) print(`${node} has restarted ${copiesText(copies)} of ${command}`)
      done.push({ node, copies })
    }
    return done
  })
  if (options.json) printJson(reports)
}

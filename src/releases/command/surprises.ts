/** What a push would take from the machines, or bring to them, although its user may not expect that. The user is asked. */
import { type Ledger, outcomeWithoutCommand } from '../shared/ledger.ts'
import type { Findings } from '../shared/steps.ts'
import { lacksCommit } from './git.ts'
import type { Packed } from './pack.ts'

/** Names the commit of the running release if the push would take its changes back. `commit`: that of the push. */
export function staleRisk(
  { folder, release }: Packed,
  commit: string | undefined,
  { history, accepted }: Ledger,
): string | false {
  const running = history.findLast((each) => outcomeWithoutCommand(each) === 'accepted')
  const theirs = running?.commit?.replace(/\+$/, '')
  if (!commit || !theirs || release === accepted || !lacksCommit(folder, theirs)) return false
  return `This checkout lacks the commit ${theirs} of the running release (${running!.kind} by ${running!.by}), so this push takes its changes back. To keep them, merge that commit first.`
}

/** A build that does not record its environment is taken to be for that of the command, if the command has one. */
export function environmentRisk(all: readonly Findings[]): string | false {
  const named = (name: string): string => (name ? `CLOUDFLARE_ENV=${name}` : 'no CLOUDFLARE_ENV')
  for (const { environments } of all) {
    const { running, built = process.env['CLOUDFLARE_ENV'] || undefined } = environments ?? {}
    if (running !== undefined && built !== undefined && built !== running)
      return `This release was built with ${named(built)}, but the nodes run with ${named(running)}, so it may use the settings and services of the wrong environment. Build and push with the value of the nodes, or change theirs, as in /etc/aries/environment.`
  }
  return false
}

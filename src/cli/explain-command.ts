/** `aries explain --command NAME`: why each copy of a command with a `count` is on its node. */
import { age, bytes, harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import type { ClaimInfo, ClaimReason } from '../wire/copies.ts'
import { gathering } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

const CAUSES: Record<ClaimReason['why'], (from: string | undefined) => string> = {
  create: () => 'no node had it',
  drain: (from) => `${from} was drained, sick, outside the pin, or could not start it`,
  spread: (from) => `${from} had more copies of the command`,
  rebalance: (from) => `${from} lacked CPU`,
  usher: (from) => `${from} lacked memory`,
}

const STAYS = {
  single: 'it must run only once, so it moves only for a drain, a sick node or memory',
  moved: 'it has moved lately, so it does not move for CPU',
}

export async function explainCommand(name: string, options: ReadOptions): Promise<void> {
  const statuses = await gathering(options, (client) => client.call('status'))
  const claims = statuses
    .flatMap(({ id, claims = [] }) => claims.map((claim) => ({ ...claim, node: id })))
    .filter(({ command }) => command === name)
    .sort((a, b) => a.index - b.index)
  const runs = statuses.some(({ copies }) => copies?.some(({ command }) => command === name))
  if (claims.length === 0 && !runs) {
    const words = `no node runs a command "${harmless(name)}"; \`aries ps\` lists the copies`
    throw new AriesError('ARIES_E_BAD_REQUEST', words)
  }
  if (options.json) printJson(claims)
  else if (claims.length > 0) print(claims.map(claimText).join('\n\n'))
  else print(`${name} has no \`count\`, so it runs on each node that its \`pin\` allows`)
}

function claimText(claim: ClaimInfo & { readonly node: string }): string {
  const { command, index, node, ageMs, next, reason, use, stays } = claim
  const lines = [`copy ${index + 1} of ${command} has been on ${node} for ${age(ageMs)}`]
  if (reason) {
    const { why, from, to, costs } = reason
    const what =
      to === node
        ? 'it came here'
        : next
          ? `it is moving to ${to}`
          : `a move to ${to} has failed; it began`
    const prices = Object.entries(costs).map(([id, cost]) => `${cost} on ${id}`)
    lines.push(`${what} because ${CAUSES[why](from)}`)
    if (prices.length > 0) lines.push(`its cost was ${prices.join(', ')}`)
  }
  if (use) lines.push(`it wants ${use.cpu.toFixed(2)} cores, and uses ${bytes(use.memoryBytes)}`)
  if (stays) lines.push(STAYS[stays])
  return lines.join('\n  ')
}

/** What operators read about the processes of a front that only finish their responses. */
import type { NodeStatusInfo, ReplacedFrontInfo } from '../wire/rpc.ts'
import { count } from './text.ts'

/** The time that is left is shown in such steps, because commands print each change. */
const SHOWN_STEP_S = 10

export function stoppingText(
  id: string,
  { acceptsClients, responses, leftMs }: NonNullable<NodeStatusInfo['stopping']>,
): string {
  const limit = leftMs === undefined ? '' : `, for at most ${seconds(leftMs, SHOWN_STEP_S)} more`
  const port = acceptsClients ? '; it accepts clients until another front is ready' : ''
  const todo = `\`aries drain ${id} --finish-timeout 0\` ends the wait`
  return `it is stopping, and waits for ${count(responses, 'response')}${limit}${port}; ${todo}`
}

export function replacedText({ pid, responses, leftMs }: ReplacedFrontInfo): string {
  return `replaced front ${pid} (${count(responses, 'response')}, ${seconds(leftMs)} left)`
}

function seconds(ms: number, stepS = 1): string {
  return `${Math.ceil(ms / 1_000 / stepS) * stepS} s`
}

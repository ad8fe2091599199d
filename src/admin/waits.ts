/** What a node waits for, as lines of progress of a command. */
import { delayOf } from '../wire/copies.ts'
import { type NodeStatusInfo, WAITING } from '../wire/rpc.ts'
import { harmless } from './text.ts'

export function waitText(status: NodeStatusInfo | undefined): string | undefined {
  const note = status?.notes.find((each) => each.startsWith(WAITING))
  return note?.replace('it', status!.id)
}

/** Why a new copy on the node is not ready yet. */
export function delayText(status: NodeStatusInfo | undefined): string | undefined {
  const delay = delayOf(status?.copies)
  return delay && harmless(`${status!.id} waits for ${delay}`)
}

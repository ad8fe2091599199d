/** The lots of a trial. The control loop and the hosts of a node draw the same workers. */
import { hashText } from '../base/rendezvous.ts'

export const SHARE_DIVISOR = 20

/** Whether a worker belongs to the twentieth that this trial has drawn. */
export function isDrawn(name: string, trialId: string): boolean {
  return lotOf(name, trialId) % SHARE_DIVISOR === 0
}

export function lotOf(name: string, trialId: string): number {
  return hashText(name, hashText(trialId))
}

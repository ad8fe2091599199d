/** What one search for the owner of a worker has learned, and whether it continues after an error. */
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'

export interface Search {
  /** Nodes that refused the worker, and why. */
  readonly refused: Map<string, string>
  /** Those of them whose class is too old for the state. */
  readonly tooOld: Map<string, AriesError>
  /** The errors of those at which the class does not load. */
  readonly loadErrors: AriesError[]
  /** Since when the owner reports that it is not registered, by incarnation. */
  readonly unregisteredSinceMs: Map<number, number>
  /** See `OpenOrder`. */
  readonly startsLazily: boolean
  /** An operator asks for the worker, and expects it on its last node. */
  readonly isCommand: boolean
}

/** No node has a class that could open the worker, so a retry does not help. */
export class NoNodeHasClass extends AriesError {
  constructor(older: AriesError) {
    super(older.code, older.message)
  }
}

export function isClassOlder(error: unknown): error is AriesError {
  return error instanceof AriesError && error.code === 'ARIES_E_CLASS_OLDER'
}

/** Whether the owner answered that it has reached `perNodeMax`. */
export function hasNoPlace(error: unknown): error is AriesError {
  return error instanceof AriesError && error.code === 'ARIES_E_NO_NODE'
}

/** Whether the node answered that it is not registered. It then owns no workers. */
export function isUnregistered(error: unknown): error is AriesError {
  return error instanceof AriesError && error.code === 'ARIES_E_NOT_REGISTERED'
}

/** After these errors, the next try may find a different situation. */
const WORTH_RETRYING: ReadonlySet<string> = new Set([
  'ARIES_E_CLASS_OLDER',
  // This node has the class. The other one has not read the changed configuration yet.
  'ARIES_E_CLASS_UNKNOWN',
  'ARIES_E_HOST_SILENT',
  'ARIES_E_NOT_OWNER',
  'ARIES_E_NOT_REGISTERED',
  'ARIES_E_NO_TARGET',
  'ARIES_E_NODE_UNREACHABLE',
  'ARIES_E_FENCED',
])

export function isWorthRetrying(error: unknown): boolean {
  if (!(error instanceof AriesError) || error instanceof NoNodeHasClass) return false
  return WORTH_RETRYING.has(error.code)
}

export function noTarget(why: string): AriesError {
  return new AriesError('ARIES_E_NO_TARGET', why)
}

export function classOlder(id: WorkerId, node: string): AriesError {
  return new AriesError(
    'ARIES_E_CLASS_OLDER',
    `the state of ${formatWorkerId(id)} was written by a newer version of its class than ${node} has; deploy the newer class on that node`,
  )
}

export function notOwner(id: WorkerId, owner: string | undefined): AriesError {
  return new AriesError(
    'ARIES_E_NOT_OWNER',
    `the worker ${formatWorkerId(id)} belongs to ${owner ?? 'another node'}`,
  )
}

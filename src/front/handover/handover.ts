/**
 * The data that a front hands over to the process that replaces it: its listening sockets, so that
 * no connection in their queues is lost, and its state. The new process is a child of the old one.
 * It gets the sockets as file descriptors and the rest over the IPC channel (`json-values.ts` has the possible types).
 */
import type { ReplacedReport } from '../../admin/replaced-report.ts'
import type { ErrorBody } from '../../base/errors.ts'
import type { KnownMember } from '../../gossip/types.ts'
import type { AcmeTexts } from '../acme/acme.ts'
import type { HeldCertificate } from '../listeners/certificates.ts'
import type { ListeningSocket } from '../listeners/inherited.ts'
import type { LearnedGates } from '../overload/front-gates.ts'
import type { Names } from '../upstreams/addresses.ts'

/** After a crash, the keeper has none of the optional fields but `certificates`. */
export interface Inheritance {
  readonly sockets: readonly ListeningSocket[]
  readonly members: readonly KnownMember[]
  /** Addresses of the names of upstreams. */
  readonly names?: Names
  /** Ids of unhealthy upstream servers (see `serverId`). */
  readonly unhealthy: readonly string[]
  /** Ids of the servers that have had their first check. */
  readonly checked: readonly string[]
  /** Draining upstreams, and how long their bound clients may stay. */
  readonly draining: readonly { readonly url: string; readonly boundMs: number }[]
  /** The certificates in use: their files may be invalid by now. */
  readonly certificates?: readonly HeldCertificate[]
  /** Certificates by ACME, in case the store cannot be read. */
  readonly acme?: AcmeTexts | undefined
  /** What the latency targets have learned. */
  readonly gates?: LearnedGates
  /** Pids of the replaced processes, oldest first, with that of the sender. */
  readonly replaced?: readonly number[]
  /** What those processes still do. */
  readonly reports?: readonly ReplacedReport[]
}

/** The virtual addresses that the front holds. They stay on their interfaces. */
export interface InheritedAddresses {
  readonly held: readonly { address: string; term: number; heldMs: number }[]
  readonly isDraining: boolean
  /** See `NodeStatusInfo.isDrainedForRestart`. */
  readonly isForRestart?: boolean
  /** The keys of the connections that stay with replaced processes. */
  readonly clients: readonly string[]
}

export type FromPredecessor =
  | { readonly type: 'inheritance'; readonly inheritance: Inheritance }
  /** The ports that only one process can have are free. */
  | { readonly type: 'ports'; readonly addresses?: InheritedAddresses | undefined }

export type FromSuccessor =
  /** The new process has its configuration. Answered with `inheritance`. */
  | { readonly type: 'began' }
  /** Its shards accept clients. Answered with `ports`. */
  | { readonly type: 'serving' }
  /** It has the ports as well, and the old process is not needed any more. */
  | { readonly type: 'complete' }
  | { readonly type: 'failed'; readonly error: ErrorBody }
  /** Another process has replaced the new one, so its exit is expected. */
  | { readonly type: 'replaced' }

/** Set for a process that replaces its parent. */
export const SUCCESSOR_ENV = 'ARIES_SUCCESSOR'
/**
 * File descriptors of a successor: the pipe to the keeper, the IPC channel, and from there on the
 * listening sockets.
 */
export const KEEPER_FD = 3
const IPC_FD = 4
const SOCKETS_FD = 5

/** The `stdio` of a successor, and `sockets` with their file descriptors there. */
export function successorStreams(
  sockets: readonly ListeningSocket[],
  keeper: 'pipe' | 'ignore' | number,
): { stdio: ('inherit' | 'ignore' | 'ipc' | 'pipe' | number)[]; sockets: ListeningSocket[] } {
  const stdio: ReturnType<typeof successorStreams>['stdio'] = []
  stdio.push('inherit', 'inherit', 'inherit', keeper)
  stdio[IPC_FD] = 'ipc'
  // An inherited socket lacks close-on-exec and stays open in the child. It keeps its number, so that the child does
  // not have it twice.
  const isKept = ({ fd }: ListeningSocket): boolean => fd >= SOCKETS_FD && fd < KEPT_MAX
  const occupied = new Set(sockets.filter(isKept).map(({ fd }) => fd))
  let free = SOCKETS_FD
  const moved = sockets.map((socket): ListeningSocket => {
    if (isKept(socket)) {
      stdio[socket.fd] = socket.fd
      return socket
    }
    while (occupied.has(free)) free++
    stdio[free] = socket.fd
    return { ...socket, fd: free++ }
  })
  for (let fd = 0; fd < stdio.length; fd++) stdio[fd] ??= 'ignore'
  return { stdio, sockets: moved }
}

/** Sockets with a higher number are renumbered, because `stdio` is an array. */
const KEPT_MAX = 1_024

/**
 * The list `hostPorts` that a node announces: the ports of its hosts, `ENCRYPTION_MARK`, and once more the ports of the
 * hosts that are blocked. Running members of 0.9.0 speak this form. A blocked host must also stay in the first
 * part, because fronts take a host that is missing there for ended, and would not wait for a long turn in it.
 */
import { HOST_PORTS_MAX } from '../../gossip/packet.ts'

/** Ends the first part. A running member of 0.9.0 expects it, and otherwise does not encrypt its connections. */
export const ENCRYPTION_MARK = 0

export function announcedPorts(ports: readonly number[], blocked: readonly number[]): number[] {
  if (ports.length === 0) return []
  return [...ports, ENCRYPTION_MARK, ...blocked].slice(0, HOST_PORTS_MAX)
}

/** 0 for a node that does not serve. */
export function hostCount(hostPorts: readonly number[]): number {
  return Math.max(0, hostPorts.indexOf(ENCRYPTION_MARK))
}

export function isBlocked(hostPorts: readonly number[], port: number): boolean {
  return hostPorts.includes(port, hostCount(hostPorts))
}

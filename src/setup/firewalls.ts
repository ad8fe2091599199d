/** Finds a firewall in front of the listeners. It may be the provider's, of which the machine knows nothing. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { isLoopback, isWildcard } from '../base/address.ts'
import { sshOptionsFor } from '../wire/ssh/options.ts'
import { addressOf, type Settings } from './project.ts'

const ANSWER_MS = 3_000

export async function firewallWarnings(
  destination: string,
  { listeners }: Settings,
): Promise<string[]> {
  const { hostName, isDirect } = await sshOptionsFor(destination)
  if (!isDirect || isLoopback(hostName)) return []
  const ports = (listeners ?? [])
    .flatMap((each) => addressOf(each) ?? [])
    .flatMap(({ host, port }) => (isWildcard(host) ? port : []))
  const answers = await Promise.all(ports.map((port) => isAnswered(hostName, port)))
  const closed = ports.filter((_, i) => !answers[i])
  if (closed.length === 0) return []
  return [
    `${destination}: this computer does not reach TCP port ${closed.join(' or ')}; open that in the firewall of the provider, or in that of the machine, as with \`ufw allow ${closed.join(',')}/tcp\``,
  ]
}

/** Until the first push, the machine itself refuses the connection. */
function isAnswered(host: string, port: number): Promise<boolean> {
  const socket = connect(port, host)
  const isRefusal = ({ code, errors }: { code?: string; errors?: [] }): boolean =>
    code === 'ECONNREFUSED' || errors?.some(isRefusal) === true
  return once(socket, 'connect', { signal: AbortSignal.timeout(ANSWER_MS) })
    .then(() => true, isRefusal)
    .finally(() => socket.destroy())
}

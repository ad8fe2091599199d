/** Finds the checks of fronts that a client skips if it connects to a copy itself. Pure. */
import { listOf, routeLabel, tlsOf } from '../../config/routes.ts'
import type { Config, Listener, Route } from '../../config/schema.ts'
import { accessRulesOf } from '../../route/options/access.ts'
import type { CopyInfo } from '../../wire/copies.ts'

type Guards = Pick<Config, 'routes' | 'listeners' | 'commands'>

/** Names the first route or listener that admits only some clients to the command. Undefined: its ports may be open. */
export function guardOf({ routes, listeners, commands }: Guards, name: string): string | undefined {
  if (commands?.get(name)?.behindFirewall) return undefined
  const leadsThere = (each: object): boolean =>
    (each as { program?: { name: string } }).program?.name === name
  const own = routes.filter(leadsThere)
  const guarded = own.find((route) => accessRulesOf(route) !== undefined)
  if (guarded) return routeLabel(guarded, routes.indexOf(guarded))
  const index = listeners.findIndex((listener) => {
    const hasClientAuth = tlsOf(listener)?.clientAuth !== undefined
    if ('http' in listener) return hasClientAuth && own.some((route) => isAt(route, listener))
    const isUsed = [listener, ...('sni' in listener ? listener.sni : [])].some(leadsThere)
    return isUsed && (hasClientAuth || (listener.allow ?? listener.deny) !== undefined)
  })
  return index === -1 ? undefined : `listeners[${index}]`
}

function isAt({ listener }: Route, { name }: Listener): boolean {
  return listener === undefined || listOf(listener).includes(name!)
}

/** Completes "the copy". */
export function openWords(guard: string): string {
  return `listens on more than loopback, so other machines can reach it without the checks of ${guard}; make it listen on 127.0.0.1 (many programs take \`env: { HOST: 127.0.0.1 }\`), or let Aries close its port with nftables and \`systemctl start aries-firewall.socket\`, or write \`behindFirewall: true\` beside \`command\` if your own firewall closes it`
}

/** One text for each command that has a guard and an open copy. */
export function openCommands(config: Guards, copies: readonly CopyInfo[]): string[] {
  const names = new Set(copies.flatMap(({ command, isOpen }) => (isOpen ? command : [])))
  return [...names].flatMap((name) => {
    const guard = guardOf(config, name)
    return guard === undefined ? [] : `a copy of the command ${name} ${openWords(guard)}`
  })
}

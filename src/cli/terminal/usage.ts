import type { CommanderError } from 'commander'

/** Commands that people know from other servers, and what does their job here. */
const FOREIGN_COMMANDS = new Map([
  ['start', '`aries front` starts a load balancer, and `aries dev` a whole cluster'],
  ['stop', 'Ctrl-C or SIGTERM stops a member gracefully'],
  ['reload', 'a saved configuration is reloaded by itself, and `aries deploy` loads new code'],
  ['validate', 'use `aries check`'],
  ['backup', 'use `aries checkpoint`'],
  ['restore', 'use `aries recover`'],
])

/** Turns an error of commander into one line, with advice for common mistakes. */
export function usageMessage({ code, message }: CommanderError, args: readonly string[]): string {
  const advice = FOREIGN_COMMANDS.get(args[0] ?? '')
  if (advice) return `unknown command '${args[0]}'; ${advice}`
  const line = message.replace(/^error: (command-argument )?/, '').replace('\n', ' ')
  const isFile = code === 'commander.excessArguments' && /\.ya?ml\b/.test(line)
  return isFile ? `${line} Name a configuration file with --config or ARIES_CONFIG.` : line
}

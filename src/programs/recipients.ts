/**
 * Chooses the processes that get a signal which is meant for a program. Some wrappers pass a signal on, some do so twice,
 * and some never, so wrappers get none while they have children. Workers get none while they have their master.
 */
import { basename } from 'node:path'
import { systemText } from '../base/system-files.ts'
import type { ProcessEntry } from './processes.ts'

const SHELL = /^(?:sh|ash|bash|dash|ksh|zsh)$/
const WRAPPER =
  /^(?:npm|npx|pnpm|yarn|corepack|cross-env|dotenv|turbo|timeout|time|flock)(?:-cli|-shell|-[\d.]+)?(?:\.[cm]?js)?$/

interface Recipients {
  /** The topmost processes that are no wrappers. */
  readonly programs: number[]
  /** The shells above them, which would go on with their next command. */
  readonly shells: number[]
}

/** `listeners`: the processes that serve the port of the program. `signalled`: those that have the signal already. */
export function recipientsAmong(
  processes: readonly ProcessEntry[],
  listeners: ReadonlySet<number> = new Set(),
  signalled: ReadonlySet<number> = new Set(),
): Recipients {
  const pids = new Set(processes.map(({ pid }) => pid))
  const byParent = Map.groupBy(processes, ({ parent }) => parent)
  const serves = ({ pid }: ProcessEntry): boolean =>
    listeners.has(pid) || (byParent.get(pid) ?? []).some(serves)
  const recipients: Recipients = { programs: [], shells: [] }
  const visit = ({ pid }: ProcessEntry): void => {
    if (signalled.has(pid)) return
    const children = byParent.get(pid) ?? []
    const name = children.length === 0 ? '' : nameOf(pid)
    // Whatever its name, a process that only runs a server is a wrapper.
    const onlyRunsServer =
      !listeners.has(pid) && children.length === 1 && !children[0]!.isFork && serves(children[0]!)
    if (SHELL.test(name)) recipients.shells.push(pid)
    if (SHELL.test(name) || WRAPPER.test(name) || onlyRunsServer) children.forEach(visit)
    else recipients.programs.push(pid)
  }
  processes.filter(({ parent }) => !pids.has(parent)).forEach(visit)
  return recipients
}

/** That of its program, or of the package's program that Node runs. npm replaces its arguments by a title with spaces. */
function nameOf(pid: number): string {
  const [program = '', ...args] = systemText(`/proc/${pid}/cmdline`)?.split('\0') ?? []
  const name = basename(program).split(' ')[0]!
  const script = args.find((each) => !each.startsWith('-')) ?? ''
  return name === 'node' && /\/(?:\.?bin|node_modules|\.yarn)\//.test(script)
    ? basename(script)
    : name
}

/** Kills sessions when this process ends, even by SIGKILL. A shell does that as soon as the pipe to its input closes. */
import { type ChildProcess, spawn } from 'node:child_process'
import type { Socket } from 'node:net'

/** The last line of its input lists the sessions. Only Linux tells which further groups they have. */
const GUARD = `trap '' HUP INT TERM
while read -r line; do sessions=$line; done
[ -n "$sessions" ] || exit
for session in $sessions; do kill -s KILL -- "-$session"; done
for file in /proc/[0-9]*/stat; do
  read -r line <"$file" || continue
  set -f -- \${line##*) }
  case " $sessions " in *" $4 "*) kill -s KILL -- "-$3" ;; esac
done`

const NAME = 'aries-guard'

const guarded = new Map<object | number, Iterable<number>>()
let input: Socket | undefined
let lastLine = ''

/** Replaces the sessions that are guarded for `owner`. Call it without sessions when they have ended, because their numbers are used again. */
export function guardSessions(owner: object | number, sessions?: Iterable<number>): void {
  if (sessions) guarded.set(owner, sessions)
  else guarded.delete(owner)
  const line = [...guarded.values()].flatMap((each) => [...each]).join(' ')
  if (input && line === lastLine) return
  lastLine = line
  input ??= startGuard()
  input?.write(`${line}\n`)
}

export function isGuard({ spawnargs }: ChildProcess): boolean {
  return spawnargs.at(-1) === NAME
}

/** Without a shell or without memory there is no guard, until the next attempt. */
function startGuard(): Socket | undefined {
  const forget = (): void => {
    input = undefined
  }
  try {
    const guard = spawn('/bin/sh', ['-c', GUARD, NAME], {
      cwd: '/',
      env: {},
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
    })
    guard.on('error', forget).on('exit', forget).unref()
    return (guard.stdin as Socket).on('error', () => {}).unref()
  } catch {
    return undefined
  }
}

/** Makes sure that a process group ends, and finds out when it has, also after a crash of the process that started it. */

import { spawn } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { signalGroup } from '../../../base/signals.ts'
import { runningIn, startTicksOf } from '../../jobs/keeper/process-group.ts'

const POLL_MS = 20
const IS_LINUX = process.platform === 'linux'
/** The pipe to its input closes when this process ends, however that happens. */
const GUARD = 'trap "" HUP INT TERM; read line; kill -s KILL -- "-$1"'

/** Kills the group if this process ends, even by SIGKILL. The returned function cancels that. */
export function guardGroup(group: number): () => void {
  try {
    const guard = spawn('/bin/sh', ['-c', GUARD, 'aries-guard', String(group)], {
      cwd: '/',
      env: {},
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
    })
    guard.on('error', () => {})
    return () => void guard.kill('SIGKILL')
  } catch {
    // Without a shell or without memory, this process still kills the group at every other kind of exit.
    return () => {}
  }
}

export async function untilGone(group: number, signal?: AbortSignal): Promise<void> {
  let running: number[] = []
  while (signalGroup(group, 0) && !signal?.aborted) {
    // Only when the known processes have ended are all processes of the machine read.
    running = runningIn(group, running)
    if (running.length === 0) running = runningIn(group)
    if (running.length === 0 && startTicksOf(process.pid) !== undefined) return
    await sleep(POLL_MS)
  }
}

/** A full disk must not keep a program down. The guard then remains. */
export function recordGroup(file: string, group: number): void {
  if (!IS_LINUX) return
  try {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, JSON.stringify({ group, ticks: startTicksOf(group), life: lifeOfPids() }))
  } catch {}
}

export function forgetGroup(file: string): void {
  try {
    rmSync(file, { force: true })
  } catch {}
}

/** Undefined: the file names no group, or its number now belongs to another process. */
export function recordedGroup(file: string): number | undefined {
  try {
    const { group, ticks, life } = JSON.parse(readFileSync(file, 'utf8'))
    const isSame = life === lifeOfPids() && (startTicksOf(group) ?? ticks) === ticks
    return isSame && group > 1 ? group : undefined
  } catch {
    return undefined
  }
}

/** Process ids begin anew with each boot, and in each container. */
function lifeOfPids(): string {
  return `${readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim()} ${startTicksOf(1)}`
}

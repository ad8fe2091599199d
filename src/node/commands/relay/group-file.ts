/** The file that names the processes of a copy, so that its successor can wait for them after a crash of the node. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { processEntry } from '../../../programs/processes.ts'

/** A full disk must not keep a program down. The guard then remains. */
export function recordGroup(file: string, group: number): void {
  try {
    const text = JSON.stringify({ group, ticks: startTicksOf(group), life: lifeOfPids() })
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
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

function startTicksOf(pid: number): string | undefined {
  return processEntry(pid)?.startTicks.toString()
}

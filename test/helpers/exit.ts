import { type ChildProcess, spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'

/** The exit code of a process that ends, or has ended; null: a signal ended it. */
export function exitOf(child: ChildProcess): Promise<number | null> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve(child.exitCode)
  return new Promise((resolve) => child.once('exit', (code) => resolve(code)))
}

/** A process that has ended and whose parent has not noticed is still listed. Only Linux tells it apart. */
export function isAlive(pid: number): boolean {
  try {
    if (!existsSync('/proc/self')) return process.kill(pid, 0)
    // Its files and ports are free only when its last thread has ended.
    return !/^State:\s+[ZX].*^Threads:\s+[01]$/ms.test(readFileSync(`/proc/${pid}/status`, 'utf8'))
  } catch {
    return false
  }
}

/** Sends the signal to a process and all that descend from it. */
export function signalTree(pid: number, signal: NodeJS.Signals): void {
  const { stdout } = spawnSync('ps', ['-eo', 'pid=,ppid='], { encoding: 'utf8' })
  const pairs = stdout
    .trim()
    .split('\n')
    .map((line) => line.trim().split(/ +/).map(Number))
  const tree = [pid]
  for (const parent of tree) for (const [child, of] of pairs) if (of === parent) tree.push(child!)
  for (const each of tree) {
    try {
      process.kill(each, signal)
    } catch {
      // It has ended with its parent.
    }
  }
}

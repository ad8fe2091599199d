/** Reads the files of /proc and /sys, which only Linux has. */
import { readdirSync, readFileSync } from 'node:fs'

/** Undefined: the system lacks the file, its process has ended, or no descriptor is free. */
export function systemText(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8')
  } catch {
    return undefined
  }
}

export function processIds(): number[] {
  try {
    return readdirSync('/proc').map(Number).filter(Number.isInteger)
  } catch {
    return []
  }
}

/** Reads a size, in bytes, from the text of /proc/meminfo or /proc/…/status. Undefined: the system does not report it. */
export function sizeIn(text: string | undefined, name: string): number | undefined {
  const [, kib] = new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(text ?? '') ?? []
  return kib === undefined ? undefined : 1_024 * Number(kib)
}

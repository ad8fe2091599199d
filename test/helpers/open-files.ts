import { readdirSync, readlinkSync, statSync } from 'node:fs'

/** How many files of the folder the process has open, deleted ones too. Only for Linux. */
export function openIn({ pid }: { readonly pid: number }, folder: string, bytesMin = 0): number {
  return readdirSync(`/proc/${pid}/fd`).filter((fd) => {
    const link = `/proc/${pid}/fd/${fd}`
    try {
      return readlinkSync(link).startsWith(folder) && statSync(link).size >= bytesMin
    } catch {
      return false
    }
  }).length
}

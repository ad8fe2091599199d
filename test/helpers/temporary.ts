import { readFileSync, statfsSync } from 'node:fs'

/** A file system in memory, and what the tests that run at the same time may need of it. */
const MEMORY = { folder: '/dev/shm', bytes: 2 ** 31 }

/**
 * The folder for temporary files. On a disk, stores wait at each commit, for seconds when something else writes. No
 * test cuts the power, so memory keeps as much as a disk.
 */
export function temporary(): { readonly TMPDIR?: string } {
  try {
    const mount = readFileSync('/proc/mounts', 'utf8').match(/^\S+ \/dev\/shm tmpfs (\S+)/m)?.[1]
    const options = mount?.split(',') ?? []
    const { bavail, bsize } = statfsSync(MEMORY.folder)
    // PostgreSQL runs from there.
    const isFit = options.includes('rw') && !options.includes('noexec')
    return isFit && bavail * bsize > MEMORY.bytes ? { TMPDIR: MEMORY.folder } : {}
  } catch {
    return {}
  }
}

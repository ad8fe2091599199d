import { statfs } from 'node:fs/promises'

/**
 * Local file systems of Linux, by their `statfs` numbers. On others, `fstat` of an open file may have to ask a server
 * that is unreachable, which would block the event loop.
 */
const LOCAL: ReadonlySet<number> = new Set([
  0xef53, // ext2 to ext4
  0x58465342, // XFS
  0x9123683e, // Btrfs
  0x2fc12fc1, // ZFS
  0xf2f52010, // F2FS
  0xca451a4e, // bcachefs
  0x01021994, // tmpfs
  0x794c7630, // overlayfs, of containers
  0x73717368, // SquashFS
  0xe0f5e1e2, // EROFS
])

/** Device number of `stat` → whether the device is local. */
const known = new Map<bigint, Promise<boolean>>()

/** Whether `path` is on a disk of this machine. */
export function isOnLocalDisk(path: string): Promise<boolean> {
  return statfs(path).then(
    ({ type }) => LOCAL.has(type),
    () => false,
  )
}

/** Like `isOnLocalDisk`, but asks only once for each device. */
export function isLocal(path: string, device: bigint): Promise<boolean> {
  let found = known.get(device)
  if (found === undefined) {
    found = isOnLocalDisk(path)
    known.set(device, found)
  }
  return found
}

/**
 * Listens on Unix sockets. A socket is created beside its path and then renamed to it. So clients
 * find the old socket until the new one listens, the file of a dead process is replaced, and
 * closing the old server does not remove the new file.
 */
import { once } from 'node:events'
import { chmodSync, lstatSync, renameSync, statSync, unlinkSync } from 'node:fs'
import { connect, type Server } from 'node:net'
import { threadId } from 'node:worker_threads'
import { AriesError } from '../../base/errors.ts'

/** Throws if a process listens at `path`, or if the file there is no socket. */
export async function checkPath(path: string): Promise<void> {
  const stat = lstatSync(path, { throwIfNoEntry: false })
  if (stat === undefined) return
  if (!stat.isSocket()) {
    throw new AriesError(
      'ARIES_E_CONFIG',
      `cannot listen on unix:${path}: it is not a socket; remove that file, or choose another path`,
    )
  }
  if (!(await answers(path))) return
  throw new AriesError(
    'ARIES_E_PORT_IN_USE',
    `cannot listen on unix:${path} (listener): another process listens there`,
  )
}

function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path })
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => resolve(false))
  })
}

/** Listens with the permissions `mode`, or throws `ARIES_E_CONFIG`. */
export async function listenAtPath(server: Server, path: string, mode: number): Promise<void> {
  const temporary = `${path}.${process.pid}.${threadId}`
  try {
    await once(server.listen({ path: temporary }), 'listening')
    chmodSync(temporary, mode)
    renameSync(temporary, path)
  } catch (error) {
    if (server.listening) server.close()
    const why = `cannot listen on unix:${path} (listener): ${(error as Error).message}`
    throw new AriesError('ARIES_E_CONFIG', why, { cause: error })
  }
}

export function inodeOf(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.ino
}

/** Changes the permissions if the file is still the socket with that inode. */
export function setMode(path: string, inode: number | undefined, mode: number | undefined): void {
  if (mode === undefined) return
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat !== undefined && stat.ino === inode && (stat.mode & 0o777) !== mode)
    chmodSync(path, mode)
}

/** Removes the file if it is still the socket with that inode. */
export function removeSocket(path: string, inode: number | undefined): void {
  if (inode !== undefined && inodeOf(path) === inode) unlinkSync(path)
}

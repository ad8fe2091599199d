/** Writes to a blocking socket without waiting. Node could only make the socket non-blocking, for all who share it. */
import { withoutWarnings } from './experimental.ts'

const MSG_DONTWAIT = 0x40

/** Returns a function like `writeSync`. Undefined on other systems than Linux, and with `--no-experimental-ffi`. */
export function loadSendNow(): ((fd: number, chunk: Buffer) => number) | undefined {
  if (process.platform !== 'linux') return undefined
  const ffi = withoutWarnings(() => process.getBuiltinModule('node:ffi'))
  if (ffi === undefined) return undefined
  // Not imported, because that would read `process.stderr` before `replacePipedStreams` can run.
  const { getSystemErrorName } = process.getBuiltinModule('node:util')
  const library = new ffi.DynamicLibrary(null)
  const send = library.getFunction('send', {
    arguments: ['int32', 'pointer', 'uint64', 'int32'],
    return: 'int32',
  })
  const errnoAt = library.getFunction('__errno_location', {
    arguments: [],
    return: 'pointer',
  })()
  return (fd, chunk) => {
    const sent = send(fd, chunk, BigInt(chunk.length), MSG_DONTWAIT)
    if (sent >= 0) return sent
    const code = getSystemErrorName(-ffi.getInt32(errnoAt, 0))
    throw Object.assign(new Error(`${code}: send`), { code })
  }
}

/** Node gives a child sockets for its output, and Linux cannot open those as `/dev/stdout`. It can open a pipe. */
import { withoutWarnings } from '../base/experimental.ts'

const O_CLOEXEC = 0x80000

let pipe2: ((ends: Buffer, flags: number) => number) | undefined

/** Undefined on other systems than Linux, with `--no-experimental-ffi`, and if no descriptor is free. */
export function openPipe(): { readonly read: number; readonly write: number } | undefined {
  if (process.platform !== 'linux') return undefined
  const ffi = withoutWarnings(() => process.getBuiltinModule('node:ffi'))
  if (ffi === undefined) return undefined
  pipe2 ??= new ffi.DynamicLibrary(null).getFunction('pipe2', {
    arguments: ['pointer', 'int32'],
    return: 'int32',
  })
  const ends = new Int32Array(new ArrayBuffer(8))
  if (pipe2(Buffer.from(ends.buffer), O_CLOEXEC) !== 0) return undefined
  return { read: ends[0]!, write: ends[1]! }
}

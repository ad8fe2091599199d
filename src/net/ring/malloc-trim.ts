import { loadFfi } from './native.ts'

let mallocTrim: ((padBytes: bigint) => number) | undefined

/** glibc keeps the memory of freed buffers that lie between others, and the machine would still count it as used. */
export function returnFreedBuffers(): void {
  try {
    const signature = { arguments: ['int64'], return: 'int32' } as const
    mallocTrim ??= new (loadFfi().DynamicLibrary)(null).getFunction('malloc_trim', signature)
    mallocTrim(0n)
  } catch {
    // Other C libraries lack the function.
  }
}

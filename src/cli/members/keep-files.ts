import { entryUrl } from '../../base/child-process.ts'
import { keepOwnFiles } from '../../base/own-files.ts'
import { VERSION } from '../../base/version.ts'

/** Call it before the member starts a process or a thread. */
export function keepFiles(): void {
  const main = entryUrl('cli/main.ts')
  // Sources are not installed.
  if (main.pathname.endsWith('.js')) keepOwnFiles(new URL('..', main), VERSION)
}

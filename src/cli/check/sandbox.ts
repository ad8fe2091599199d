/** Finds files that the user of the service may read, but that its systemd unit hides. */
import { realpathSync } from 'node:fs'
import type { Config } from '../../config/schema.ts'

/** By `ProtectHome` and `PrivateTmp`. */
const HIDDEN = /^\/(?:home|root|run\/user|tmp|var\/tmp)(?=\/.)/

/** The loader has made all paths of files absolute. A path of a URL is hardly ever a file in these folders. */
function* absolutePathsIn(value: unknown): Generator<string> {
  if (typeof value === 'string' && value.startsWith('/')) yield value
  if (typeof value !== 'object' || value === null) return
  for (const each of value instanceof Map ? value.values() : Object.values(value)) {
    yield* absolutePathsIn(each)
  }
}

function hiddenFolderOf(path: string): string | undefined {
  try {
    return HIDDEN.exec(realpathSync(path))?.[0]
  } catch {
    return undefined
  }
}

/** Only warnings, because an operator may have changed the unit. */
export function sandboxWarnings(config: Config): string[] {
  return [...absolutePathsIn(config)].flatMap((path) => {
    const folder = hiddenFolderOf(path)
    return folder
      ? [
          `the service cannot read ${path}, because its unit hides ${folder}; move the file or folder to /etc/aries or /srv, which systemd does not hide`,
        ]
      : []
  })
}

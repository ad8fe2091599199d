/** How a pushed project runs on its machines. */
import { z } from 'zod'
import { commandLine } from './command.ts'
import { type LinkedFolder, linkedPathOf } from './plain.ts'
import { ms, quantity, text } from './values.ts'

const LINKED_FOLDERS_MAX = 32
const DAYS_30_MS = 30 * 86_400_000

/** Each folder once, and none that lies in another. */
export function linkedPathsOf(written: readonly LinkedFolder[]): string[] {
  const paths = [...new Set(written.map(linkedPathOf))].sort()
  return paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)))
}

const linkedFolder = text
  .refine(
    (path) => !/^(?:\/|\.{0,2}(?:\/|$))|[\\\0]/.test(linkedPathOf(path)),
    'must be a folder inside the project, written from the top of the project, such as `uploads` or `public/images`',
  )
  .refine(
    (path) => linkedPathOf(path).split('/')[0] !== 'releases',
    'cannot be in `releases/`, where the machines keep their releases; choose another name',
  )

const markedFolder = z.strictObject({
  path: linkedFolder.describe('The folder, relative to the top of the project.'),
  kind: z
    .enum(['cache', 'shared'])
    .describe(
      '`cache`: the files may differ among machines, and two copies of a command may write there at once. `shared`: all machines mount the same folder there.',
    ),
})

export const pushSchema = z
  .strictObject({
    build: text
      .optional()
      .describe(
        'A shell line that `aries push` runs first, on its own computer, such as `npm run build`. If it fails, the push stops. Absent: none.',
      ),
    before: commandLine
      .optional()
      .describe(
        'Runs once for each push, on one node and in the new release, before clients meet it, such as `prisma migrate deploy`. If it fails, the push is refused. A string runs in a shell, and a list does not. Absent: none.',
      ),
    beforeTimeoutMs: ms
      .default(600_000)
      .describe('Time in milliseconds after which `before` is ended, and counts as failed.'),
    check: commandLine
      .optional()
      .describe(
        'A test that `aries push` runs again and again on its own computer, such as `npm run smoke`. Exit code 0 is a pass. If it fails beyond chance with the new release, the push is undone. Absent: none.',
      ),
    checkTimeoutMs: ms
      .default(60_000)
      .describe(
        'Time in milliseconds after which a run of `check` is killed, and counts as failed.',
      ),
    linkedFolders: z
      .array(z.union([linkedFolder, markedFolder]))
      .max(LINKED_FOLDERS_MAX)
      .default([])
      .describe(
        'Folders that the code writes to, relative to the top of the project, such as `uploads`. They never travel. Each machine keeps its own in `releases.folder`, and every release links to them. If a command has copies on several machines, each folder needs a `kind`, except for known caches such as `.next/cache`.',
      ),
    nodeEnv: text
      .default('production')
      .describe('`NODE_ENV` of tasks and workers, unless the machine sets that variable.'),
    keepAssetsMs: quantity('ms', 0, DAYS_30_MS)
      .default(86_400_000)
      .describe(
        'How long after a push or rollback the fronts still serve the files that a bundler has made for the pages of the replaced release. With more than 0, they also serve those of the release on trial.',
      ),
    sparePackages: z
      .enum(['stay', 'travel'])
      .optional()
      .describe(
        'What becomes of the packages that came only with Aries, or with `typescript` or `wrangler` in `devDependencies`, if nothing in the project seems to load them. Default: `stay` if the project has no `command` and no `before`, otherwise `travel`.',
      ),
  })
  .prefault({})
  .describe('What applies only after `aries push` (docs/reference/releases.md).')

/** Where the files of a pushed release lie on a front's machine. The paths have no symbolic links. */
export interface PushedFiles {
  /** The folder of the release. The other releases lie beside it. */
  readonly root: string
  /** The links to the folders of `push.linkedFolders`. */
  readonly links: readonly string[]
  /** The folder with the front's `AssetList` in `list.json`, and the `KeptAssets` of each release in `NAME.json`. */
  readonly keptFolder: string
  readonly routes: readonly RouteTerms[]
  readonly keepAssetsMs: number
}

/** Which requests a route takes, and which files it serves. Its hashes are equal for equal routes of two releases. */
export interface RouteTerms {
  /** See `positionOf`. */
  readonly position: number
  readonly paths: readonly string[]
  /** Undefined: the route has no host, or one with a wildcard. */
  readonly hosts?: readonly string[] | undefined
  /** It matches GET or HEAD. */
  readonly takesReads: boolean
  /** It has no condition but its paths. */
  readonly isUnconditional: boolean
  /** A hash of all its conditions, and of who can reach the listeners. */
  readonly conditions: string
  /** A hash of its access rules. Undefined: it admits everyone. */
  readonly access?: string | undefined
  /** Undefined: it serves no folder of the release. */
  readonly files?:
    | {
        /** Relative to the release. */
        readonly folder: string
        /** Equal for routes that find the name of a file in the same way. */
        readonly naming: string
        /** What stands before the name of a file in the path of its request. Undefined: that is not known. */
        readonly urlPrefix?: string | undefined
      }
    | undefined
}

export interface KeptAssets {
  readonly routes: readonly RouteTerms[]
  /** The paths of the files that a bundler has made for pages. */
  readonly assets: readonly string[]
}

/** `endedAtMs`: when the last push or rollback ended that has tried, brought or replaced the release. The newest first. */
export type AssetList = readonly {
  readonly release: string
  readonly endedAtMs: number
}[]

/** How the processes start that run the modules of a pushed release. */
export interface CodeStart {
  readonly cwd?: string | undefined
  readonly nodeEnv?: string | undefined
}

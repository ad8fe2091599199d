/**
 * The settings that Aries 0.7.0 to 0.9.0 had, and that the schema lacks. The list opens stored data: a pushed release
 * contains its configuration, which nobody can edit.
 */
import type { ConfigDocument } from './document.ts'
import { valueAt } from './issues.ts'
import type { KeyPath } from './text/problems.ts'

type RetiredSetting = {
  /** `*` stands for each name of a section. */
  readonly path: readonly string[]
  /** What Aries does, whatever the setting asks for. */
  readonly behaviour: string
  /** The upgrade step. */
  readonly step: string
} & (
  | {
      /** The whole setting is retired, and these values ask for nothing that Aries lacks. */
      readonly harmlessValues: readonly string[]
    }
  | {
      /** The setting is in the schema, and only this value is retired. */
      readonly retiredValue: string
    }
)

const RETIRED_SETTINGS: readonly RetiredSetting[] = [
  {
    path: ['edition'],
    harmlessValues: ['2'],
    behaviour: 'Aries has one set of defaults',
    step: 'follow the upgrade steps of 0.10.0 in CHANGELOG.md, and remove the setting',
  },
  {
    path: ['push', 'workingDirectory'],
    harmlessValues: ['release'],
    behaviour: 'tasks and workers work in their release, which is read-only',
    step: 'list the folders that they write to in `push.linkedFolders` (upgrade step 1 of 0.10.0 in CHANGELOG.md), and remove the setting',
  },
  {
    path: ['push', 'rollout'],
    harmlessValues: ['parallel'],
    behaviour: 'a push without a trial gives the new code to all nodes at once',
    step: 'remove the setting, and push with a trial if a share of the traffic should meet the code first',
  },
  {
    path: ['push', 'missingFiles'],
    harmlessValues: ['ask'],
    behaviour: 'a push asks before it takes the files of a busy route away',
    step: 'remove the setting, and push with `--yes` where nobody can answer',
  },
  {
    path: ['host', 'freezeState'],
    harmlessValues: ['true', 'false'],
    behaviour: 'a change in place of a value of the state is saved',
    step: 'remove the setting',
  },
  {
    path: ['classes', '*', 'lifecycle'],
    retiredValue: 'embedded',
    behaviour:
      'an application restarts in the default order, and gets SIGTERM if it has its own process',
    step: 'remove the setting, or choose `start-first` or `stop-first`',
  },
]

/**
 * Takes the retired settings out of a document, so that the schema does not meet them. One that asks for something
 * that Aries does not do is a problem of the document. A stored release only gets a note.
 */
export function removeRetiredSettings(document: ConfigDocument): void {
  for (const setting of RETIRED_SETTINGS) {
    const { behaviour, step } = setting
    for (const path of pathsIn(document.data, setting.path)) {
      const value = String(valueAt(document.data, path)).trim()
      if ('retiredValue' in setting && value !== setting.retiredValue) continue
      // Where variables are not replaced, only the members can judge the value.
      const isHarmless =
        'harmlessValues' in setting &&
        (setting.harmlessValues.includes(value) || value.includes('${'))
      if (!isHarmless) {
        const words = `${'retiredValue' in setting ? `\`${value}\` ` : ''}is retired, and ${behaviour}; ${step}`
        document.addUnlessStored(path, words)
      }
      document.remove(path)
    }
  }
}

/** The paths of `data` that fit the pattern. */
function pathsIn(data: unknown, [first, ...rest]: readonly string[]): KeyPath[] {
  if (first === undefined) return [[]]
  return Object.entries(Object(data))
    .filter(([key]) => first === '*' || key === first)
    .flatMap(([key, value]) => pathsIn(value, rest).map((path) => [key, ...path]))
}

import { EDITIONS } from '../../../src/config/edition.ts'
import { code, markdownTable, page, withUnit } from './markdown.ts'

type Setting = keyof (typeof EDITIONS)[number]

/** The types fail until each setting of `EDITIONS` has its entry. `place`: its section of the configuration reference. */
const CHANGES: Readonly<Record<Setting, { readonly place: string; readonly noticed: string }>> = {
  finishTimeoutMs: {
    place: 'configariesyaml',
    noticed:
      'Downloads, uploads and streamed responses [get this time to finish](running-work.md), so a deploy, a drain, a stop or a restart can take longer. A response that is cut ends with an error. Without the setting, the limits are between 3 s and 1 min.',
  },
  lifecycle: {
    place: 'classesname',
    noticed:
      'The new copy of [an application of `workerFromNode`](../guides/applications.md) loads while the old copy serves. In a process of its own, the old copy then gets SIGTERM, and `process.exit` ends the process. An application that reads what its predecessor saves needs `lifecycle: stop-first`.',
  },
  workingDirectory: {
    place: 'push',
    noticed:
      'Pushed tasks and workers [work in their release](releases.md#how-pushed-code-runs), so they find `views/` and `public/`. A release is read-only: list the folders that the code writes to in `push.linkedFolders`.',
  },
  nodeEnv: {
    place: 'push',
    noticed:
      'Pushed code has this `NODE_ENV` unless the machine sets it. Express then caches its templates, and shows clients no stack.',
  },
  keepAssetsMs: {
    place: 'push',
    noticed:
      'A deleted file that a bundler has made for pages [is still served](releases.md#scripts-of-open-pages) for this time after the push.',
  },
  sparePackages: {
    place: 'push',
    noticed:
      '[Packages that only Aries and two tools need](releases.md#what-a-release-contains) stay out of a release, unless it has a `command` or `push.before`. Code that loads such a package without naming it, as through `npm run`, needs it in `dependencies`.',
  },
  rollout: {
    place: 'push',
    noticed:
      'With `aries push --trial 0`, the workers of all nodes move at once, when every node has loaded the code. Code that crashes then does so on all nodes at once.',
  },
  missingFiles: {
    place: 'push',
    noticed:
      'A push asks before it takes the files of a busy route away. Without a terminal, it then needs `--yes`.',
  },
}

function defaultText(edition: number, setting: Setting): string {
  const value = EDITIONS[edition]![setting]
  if (value === undefined) return 'none'
  return `\`${typeof value === 'number' ? withUnit(setting, value) : value}\``
}

/** Generates `docs/reference/editions.md`: the defaults that `edition` changes. */
export function editionsPage(): string {
  const editions = Object.keys(EDITIONS).map(Number)
  const titles = editions.map((each) =>
    each === 1 ? 'default without `edition`' : `default with \`edition: ${each}\``,
  )
  const rows = Object.entries(CHANGES).map(([setting, { place, noticed }]) => [
    `[\`${setting}\`](config.md#${place})`,
    ...editions.map((each) => defaultText(each, setting as Setting)),
    noticed,
  ])
  return page('Editions', [
    code(
      'edition: 2\nfinishTimeoutMs: 10m    # a setting of your own wins over the edition',
      'yaml',
    ),
    'An upgrade of Aries keeps the defaults that a program could notice. The line `edition: 2` chooses the better defaults, and `aries init` writes it.',
    markdownTable(['setting', ...titles, 'what a program notices'], rows),
    '## Adding the line',
    [
      '- The line takes effect without a restart. If you have units or manifests of your own, [give a stop enough time](../guides/production.md#systemd) first.',
      '- A rollback to a release without the line takes its defaults away at once, also for the responses that are running.',
      '- The line belongs to the configuration of the project, and not to that of [a machine that accepts pushes](releases.md).',
      '- The `/etc/aries/aries.yaml` of the Debian package has no such line, so that an upgrade of the package changes no default. Add the line if you write your routes into that file.',
      '- A wrangler file without a configuration, and `aries proxy`, have edition 1.',
    ].join('\n'),
  ])
}

/** Checks all configurations and commands of the guides, also those for machines that a test does not have. */
import { globSync } from 'node:fs'
import { basename, join } from 'node:path'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { EXAMPLES } from '../../docs/reference/pages/config-examples.ts'
import { PROJECT_FILES } from '../../src/cli/init-files.ts'
import { useCloudflarePlatform } from '../../src/cli/members/platform.ts'
import { buildProgram } from '../../src/cli/program.ts'
import { loadConfig } from '../../src/config/load.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { blocksOf, GUIDES_ROOT, read } from './pages.ts'

useCloudflarePlatform()

const env = { ARIES_CLUSTER_KEY: 'a key that is long enough', PGPASSWORD: 'secret' }
/** Completes an example that shows only a part of a file. */
const REST = {
  listeners: [{ http: '127.0.0.1:8080' }],
  routes: [{ path: '/', respond: { status: 200 } }],
}
/** Files that the reader brings. */
const OWN_FILES = {
  'config/users': '',
  'config/workers/counter.ts': '',
  'wrangler.json': JSON.stringify({
    name: 'app',
    main: 'tasks/hello.ts',
    compatibility_date: '2026-01-01',
    durable_objects: { bindings: [{ name: 'ROOM', class_name: 'Room' }] },
    migrations: [{ tag: 'v1', new_sqlite_classes: ['Room'] }],
  }),
}

const PAGES = [
  'README.md',
  'docs/guides/*.md',
  'docs/reference/{*setup,containers,systemd,node-applications}.md',
]

for (const page of globSync(PAGES, { cwd: GUIDES_ROOT })) {
  const path = join(GUIDES_ROOT, page)
  t.test(`${page} has valid configurations`, async (t) => {
    const folder = writeFiles(t.testdir({}), { ...PROJECT_FILES, ...OWN_FILES })
    writeFiles(folder, { 'config/cluster.yaml': read('config/cluster.yaml') })
    for (const { language, code, file = 'aries.yaml' } of blocksOf(path)) {
      const name = basename(file)
      if (language !== 'yaml') writeFiles(folder, { [file]: code })
      else if (name !== 'aries.yaml') writeFiles(folder, { [`config/${name}`]: code })
      else {
        writeFiles(folder, { 'config/aries.yaml': stringify({ ...REST, ...parse(code) }) })
        const warnings: string[] = []
        await loadConfig(join(folder, 'config/aries.yaml'), { env, warnings })
        t.same(
          warnings.filter((each) => !each.includes('no route or listener uses it')),
          [],
        )
      }
    }
  })

  t.test(`${page} names commands and options that exist`, async (t) => {
    const { commands } = buildProgram()
    for (const [line, name, rest] of read(path).matchAll(
      /(?<=^|`|\$ |npx )aries ([a-z][\w-]*)([^`#\n]*)/gm,
    )) {
      const known = commands.find((each) => each.name() === name)?.options.map(({ long }) => long)
      t.ok(known && (rest!.match(/--[\w-]+/g) ?? []).every((flag) => known.includes(flag)), line)
    }
  })
}

/** Whether `value` has the keys of a section's name, such as `routes[].auth.jwt` or `listeners[] with tcp, sni`. */
function hasSection(value: unknown, name: string): boolean {
  const [path = '', marks] = name.split(' with ')
  let found = [value]
  for (const step of path.match(/\[\]|[^.[]+/g)!) {
    const isAny = step === '[]' || step === '<name>'
    const objects = found.map((each) => Object(each) as Record<string, unknown>)
    found = objects.flatMap((each) => (isAny ? Object.values(each) : [each[step]]))
  }
  const keys = marks?.split(', ') ?? []
  return found.some((each) => each !== undefined && keys.every((key) => key in Object(each)))
}

t.test(
  'each section of the configuration reference begins with a valid example of it',
  async (t) => {
    const folder = writeFiles(t.testdir({}), { ...PROJECT_FILES, ...OWN_FILES })
    const variables = { ...env, ACME_KEY: 'c2VjcmV0', ADMIN_PASSWORD: 'a long password' }
    const cluster = parse(EXAMPLES['config/cluster.yaml']!) as object
    const nodes = parse(EXAMPLES['nodes[]']!) as object
    const sections = read('docs/reference/config.md').split(/^(?=### |## config\/)/m)
    const names: string[] = []
    let isCluster = false
    for (const section of sections.slice(1)) {
      const [, name = '', code = ''] = /^#+ `?(.*?)`?\n\n```yaml\n(.*?)^```/ms.exec(section) ?? []
      names.push(name)
      isCluster ||= name === 'config/cluster.yaml'
      const example = parse(code) as Record<string, unknown>
      t.ok(name.endsWith('.yaml') || hasSection(example, name), `${name} is in its example`)
      const key = 'certificate' in example ? {} : { key: env.ARIES_CLUSTER_KEY }
      const store = 'postgres://aries@db.internal/aries'
      const listeners = [{ http: '0.0.0.0:8080' }]
      const rest =
        name.includes('tcp') || name.startsWith('listeners[].s') ? {} : { ...REST, listeners }
      writeFiles(folder, {
        'config/aries.yaml': stringify({ ...rest, ...key, store, ...(!isCluster && example) }),
        'config/cluster.yaml': stringify({ ...cluster, ...nodes, ...(isCluster && example) }),
      })
      const warnings: string[] = []
      await loadConfig(join(folder, 'config/aries.yaml'), { env: variables, warnings }).catch(
        (error: Error) => warnings.push(error.message),
      )
      t.same(
        warnings.filter((each) => !each.includes('no route or listener uses it')),
        [],
        `${name} is valid`,
      )
    }
    t.same(names.toSorted(), Object.keys(EXAMPLES).toSorted(), 'each example is on the page')
  },
)

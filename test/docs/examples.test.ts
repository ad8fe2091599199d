/** Checks all configurations and commands of the guides, also those for machines that a test does not have. */
import { globSync } from 'node:fs'
import { basename, join } from 'node:path'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { PROJECT_FILES } from '../../src/cli/init-files.ts'
import { useCloudflarePlatform } from '../../src/cli/members/platform.ts'
import { buildProgram } from '../../src/cli/program.ts'
import { loadConfig } from '../../src/config/load.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { blocksOf, ROOT, read } from './pages.ts'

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

for (const page of globSync(['README.md', 'docs/guides/*.md'], { cwd: ROOT })) {
  t.test(`${page} has valid configurations`, async (t) => {
    const folder = writeFiles(t.testdir({}), { ...PROJECT_FILES, ...OWN_FILES })
    writeFiles(folder, { 'config/cluster.yaml': read('config/cluster.yaml') })
    for (const { language, code, file = 'aries.yaml' } of blocksOf(page)) {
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
    for (const [line, name, rest] of read(page).matchAll(
      /(?<=^|`|\$ |npx )aries ([a-z][\w-]*)([^`#\n]*)/gm,
    )) {
      const known = commands.find((each) => each.name() === name)?.options.map(({ long }) => long)
      t.ok(known && (rest!.match(/--[\w-]+/g) ?? []).every((flag) => known.includes(flag)), line)
    }
  })
}

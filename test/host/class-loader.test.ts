import { join } from 'node:path'
import t from 'tap'
import { isInMemory } from '../../src/base/files.ts'
import { createLogger } from '../../src/base/log.ts'
import { resolveClasses } from '../../src/config/schema/classes.ts'
import { configSchema } from '../../src/config/schema.ts'
import { ClassLoader } from '../../src/host/worker/class-loader.ts'

t.test(
  'databases in memory: the host warns once',
  { skip: !isInMemory('/dev/shm') && 'needs /dev/shm of Linux' },
  async (t) => {
    const before = process.env['TMPDIR']
    t.teardown(() => {
      if (before === undefined) delete process.env['TMPDIR']
      else process.env['TMPDIR'] = before
    })
    const text = `export default class { static schema = ['CREATE TABLE a(b)']; fetch() {} }`
    const folder = t.testdir({ 'a.mjs': text, 'b.mjs': text })
    const warnings = async (temporary: string): Promise<unknown[]> => {
      process.env['TMPDIR'] = temporary
      const told: unknown[] = []
      const log = createLogger({ role: 'host', id: 'n1' }, 'silent')
      log.warn = (fields: unknown): void => void told.push(fields)
      const classes = resolveClasses(
        new Map(['a', 'b'].map((name) => [name, join(folder, `${name}.mjs`)])),
        configSchema.shape.host.parse({}),
        {},
      )
      const loader = new ClassLoader({ log }, classes)
      await loader.loadAll()
      return told
    }
    t.same(await warnings('/dev/shm'), [{ folder: '/dev/shm' }])
    t.same(await warnings(isInMemory(folder) ? '/' : folder), [])
  },
)

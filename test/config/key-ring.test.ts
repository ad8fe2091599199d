import {
  chmodSync,
  chownSync,
  lstatSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { pino } from 'pino'
import t, { type Test } from 'tap'
import { type KeyOrder, keyId, sealOrder } from '../../src/base/keys.ts'
import { realWorld } from '../../src/base/world.ts'
import { KeyRing } from '../../src/config/key-ring.ts'
import { keysOf, writeKeyFile } from '../../src/config/keys.ts'
import { loadConfig } from '../../src/config/load.ts'
import type { Config } from '../../src/config/schema.ts'
import { ConfigWatch } from '../../src/config/watch.ts'
import { CONFIG, configFolder } from '../helpers/config-folder.ts'

const A = 'the first key of this test'
const B = 'the second key of this test'

interface Scene {
  readonly ring: KeyRing
  readonly file: string
  /** The keys that were applied, one after the other. */
  readonly applied: (readonly string[])[]
}

/** A ring as a member has it: its configuration is watched. */
async function scene(t: Test, keys = [A], inFile = true): Promise<Scene> {
  const folder = t.testdir()
  const file = join(folder, 'config/aries.key')
  const words = inFile ? 'keyFile: ./aries.key' : `key: ${JSON.stringify(keys)}`
  const paths = configFolder(folder, { config: `${CONFIG}${words}\n` })
  writeFileSync(file, keys.join('\n'), { mode: 0o600 })
  const config = await loadConfig(paths.config)
  const applied: (readonly string[])[] = []
  const apply = async (applying: readonly string[]): Promise<void> => {
    applied.push(applying)
  }
  const ring = new KeyRing(
    {
      log: pino({ level: 'silent' }),
      clock: realWorld.clock,
      apply,
      opened: () => new Map([[keyId(A), 3]]),
    },
    { id: 'n1', config },
  )
  const onChange = (changed: Config): void => void ring.setConfig(changed)
  const watch = new ConfigWatch(config, { onChange, onRefused: (error) => t.fail(error.message) })
  // Neither a watch nor its limit keeps a process alive, and nothing else runs here.
  const alive = setInterval(() => undefined, 1_000)
  t.teardown(() => {
    clearInterval(alive)
    watch.close()
  })
  return { ring, file, applied }
}

function sealed(ring: KeyRing, key: string, order: object): string {
  const whole = { member: 'n1', has: ring.info.accepts, ...order } as KeyOrder
  return sealOrder(key, whole)
}

t.test('install, use, remove: each is in the file and in force when it is answered', async (t) => {
  const { ring, file, applied } = await scene(t)
  t.same(ring.info, { id: 'n1', accepts: [keyId(A)], file: true, opened: { [keyId(A)]: 3 } })
  const install = sealed(ring, A, { do: 'install', key: B })
  t.same((await ring.order(install)).accepts, [keyId(A), keyId(B)])
  t.same((await ring.order(install)).accepts, [keyId(A), keyId(B)], 'again is no harm')
  const use = sealed(ring, A, { do: 'use', id: keyId(B) })
  t.same((await ring.order(use)).accepts, [keyId(B), keyId(A)])
  const remove = sealed(ring, B, { do: 'remove', id: keyId(A) })
  t.same((await ring.order(remove)).accepts, [keyId(B)])
  t.same(applied, [[A, B], [B, A], [B]])
  t.equal(readFileSync(file, 'utf8'), B, 'all else is as it was made')
  t.equal(statSync(file).mode & 0o777, 0o600)
  for (const recorded of [install, use]) {
    await t.rejects(ring.order(recorded), { code: 'ARIES_E_UNAUTHORIZED' }, 'under a removed key')
  }
})

t.test('refuses to remove the key in use, and to use an unknown or outdated key', async (t) => {
  const { ring } = await scene(t, [A, B])
  const primary = sealed(ring, A, { do: 'remove', id: keyId(A) })
  await t.rejects(ring.order(primary), { code: 'ARIES_E_KEYS', message: /encrypts with/ })
  const unknown = sealed(ring, A, { do: 'use', id: '00000000' })
  await t.rejects(ring.order(unknown), { code: 'ARIES_E_KEYS', message: /00000000/ })
  const late = sealed(ring, A, { do: 'use', id: keyId(B), has: [keyId(A)] })
  await t.rejects(ring.order(late), {
    code: 'ARIES_E_KEYS',
    message: /have changed in the meantime/,
  })
  t.same(ring.info.accepts, [keyId(A), keyId(B)])
})

t.test('refuses orders sealed with another key or for another member', async (t) => {
  const { ring, applied } = await scene(t)
  const order = { do: 'install', key: B }
  const refused = { code: 'ARIES_E_UNAUTHORIZED' }
  await t.rejects(ring.order(sealed(ring, B, order)), refused)
  await t.rejects(ring.order(sealed(ring, A, { ...order, member: 'n2' })), refused)
  const right = Buffer.from(sealed(ring, A, order), 'base64')
  for (let at = 0; at < right.length; at++) {
    const damaged = Buffer.from(right)
    damaged[at]! ^= 1
    await t.rejects(ring.order(damaged.toString('base64')), refused)
  }
  for (const text of ['', 'x', 'null', 'a'.repeat(4_000)]) {
    await t.rejects(ring.order(text), refused)
  }
  for (const bad of [null, 5, { do: 'install' }, { do: 'rule', id: 'x' }, { do: 'use', id: 5 }]) {
    const text = sealOrder(A, bad as unknown as KeyOrder)
    await t.rejects(ring.order(text), refused)
  }
  t.same(applied, [])
})

t.test('a key that stands in the configuration is not changed by command', async (t) => {
  const { ring } = await scene(t, [A], false)
  t.equal(ring.info.file, false)
  const install = sealed(ring, A, { do: 'install', key: B })
  await t.rejects(ring.order(install), { code: 'ARIES_E_KEYS', message: /in the configuration/ })
})

t.test(
  'a key file of root may be readable by its group',
  { skip: process.getuid?.() !== 0 && 'needs root' },
  async (t) => {
    const paths = configFolder(t.testdir(), { config: `${CONFIG}keyFile: ./aries.key\n` })
    const file = join(dirname(paths.config), 'aries.key')
    writeFileSync(file, A)
    chmodSync(file, 0o440)
    t.same((await loadConfig(paths.config)).keys, [A])
    await writeKeyFile(file, [B])
    t.equal(statSync(file).mode & 0o777, 0o440, 'also after a rotation')
    for (const [mode, uid] of [
      [0o444, 0],
      [0o460, 0],
      [0o440, 1000],
    ] as const) {
      chmodSync(file, mode)
      chownSync(file, uid, 0)
      await t.rejects(loadConfig(paths.config), { message: /other users can access/ })
    }
  },
)

t.test('keeps mode, link and comments of a key file when it writes keys', async (t) => {
  const folder = t.testdir({ 'real.key': `# of the demo\n${A}\n# more\n` })
  const real = join(folder, 'real.key')
  const link = join(folder, 'aries.key')
  chmodSync(real, 0o400)
  symlinkSync('real.key', link)
  await writeKeyFile(link, [A, B])
  t.equal(readFileSync(real, 'utf8'), `# of the demo\n${A}\n${B}\n# more\n`)
  t.same(keysOf(readFileSync(link, 'utf8')), [A, B], 'so a variable may have it whole')
  await writeKeyFile(link, [B])
  t.equal(readFileSync(real, 'utf8'), `# of the demo\n${B}\n# more\n`)
  t.equal(statSync(real).mode & 0o777, 0o400)
  t.ok(lstatSync(link).isSymbolicLink())
})

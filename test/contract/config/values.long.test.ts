/** How values of a configuration may be written. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { CONFIG, configFolder, MAP } from '../../helpers/config-folder.ts'
import { answering, files, folder, LISTENERS, refusal, serves, startSite, url } from './site.ts'

const environment = join(folder, 'environment')
writeFileSync(
  environment,
  '# a comment\n; another\nPLAIN=a#b c  \r\nDOUBLE="a \\"b\\" \\$c"\nSINGLE=\'a\\"b\'\n INDENTED=x=y\nnot a variable\n' +
    String.raw`KEPT="k9\Tz\\"
SPACED = a\ b\
c
PARTS='a
NOT=1' "b"c "d"
OPEN='tis
AFTER=1
`,
)
await startSite({
  A: 'one',
  EMPTY: '',
  NESTED: `\${A}`,
  ARIES_ENVIRONMENT_FILE: environment,
})

async function checked(config: string, map = MAP, env = {}) {
  const paths = configFolder(t.testdir(), { config, map })
  const { code, stdout, stderr } = await aries(['check', '--config', paths.config, '--json'], {
    env,
  })
  if (code !== 0) throw new Error(stderr)
  return JSON.parse(stdout) as { readings: string[]; routes: object[] }
}

t.test('fills in variables as a shell does, and reads their file as systemd does', async (t) => {
  const text = '$<A>-$<A>|$<NONE:-two>|$<EMPTY:-two>|$<EMPTY>|$<NONE:->|$$<A>|$5 <A>|$<NESTED>'
  const braces = (written: string): string => written.replaceAll('<', '{').replaceAll('>', '}')
  await t.resolves(
    serves(answering(braces(`'${text}'`)), braces('one-one|two|two|||$<A>|$5 <A>|$<A>')),
  )
  const fromFile = braces("'$<PLAIN>|$<DOUBLE>|$<SINGLE>|$<INDENTED>'")
  await t.resolves(serves(answering(fromFile), 'a#b c|a "b" $c|a\\"b|x=y'))
  const further = braces("'$<KEPT>|$<SPACED>|$<PARTS>|$<NOT:-none>'")
  await t.resolves(serves(answering(further), 'k9\\Tz\\|a bc|a\nNOT=1bc "d"|none'))
  const unclosed = braces("'$<OPEN>|$<AFTER:-lost>'")
  await t.resolves(serves(answering(unclosed), "'tis|1"), 'a quote that is never closed is text')
})

t.test('takes units, methods in small letters, and mistakes that have one meaning', async (t) => {
  const config = `${CONFIG.replace('127.0.0.1:18080', `\${HOST:-unix:/tmp/a}\${PORT:-8080}, mode: 0660`)}  - path: /x
    methods: [get, Purge, own]
    upstreams: [http://a:\${A:-1}, "http://b:\${B:-2}"]
    query: { page: 1, all: true }
    limits: { requestTimeoutMs: 1h30m, bodyBytesMax: \${MAX:-10 MB} }
    sticky: { cookie: a, maxAgeS: 30d }
    health: { expect: [204] }
  - { path: /y, redirect: /z, status: '\${D:-301}' }
  - { path: /z, respond: { body: “hello” // $PATH } }
key: \${KEY}
front: { idleTimeoutMs: 90s, headTimeoutMs: '1500', bodyBytesMax: 10MiB, keptBytesMax: 1.5kB }
host: { memoryMb: 4GiB, leaseMs: 1.1 s }
jobs: { keepHours: 2 days }
`
  const map = MAP.replace('epoch: 1', `epoch: \${EPOCH:-7}`)
  const result = await checked(config, map, { KEY: '12345678901234567890', PORT: '' })
  t.match(result, { epoch: 7 })
  t.match(result.routes[3], {
    takes: /by GET, HEAD, PURGE or own, with \?page=1.*all=true/,
    targets: ['http://a:1', 'http://b:2'],
  })
  const readings = result.readings.join('\n')
  const read =
    '1h30m is 5400000,10 MB is 10000000,30d is 2592000,90s is 90000,10MiB is 10485760,1.5kB is 1500,4GiB is 4096,1.1 s is 1100,2 days is 48'
  for (const reading of read.split(',')) t.match(`${readings}\n`, `: ${reading}\n`)
})

t.test('an upstream has one name, however it is spelled', async (t) => {
  const { routes } =
    await checked(`${CONFIG}  - { path: /a/*, upstreams: ['http://a:80/', 'HTTP://[FD00::0:1]:80'] }
  - { path: /b/*, upstreams: [{ url: ['http://A', 'http://[fd00::1]/'], weight: 1 }, 'https://a:443'] }
  - { path: /c/*, upstreams: ['http://c:80/'], mirror: { upstreams: ['http://a'] } }
`)
  t.match(routes.slice(3), [
    { targets: ['http://a', 'http://[fd00::1]/'] },
    { targets: ['http://a', 'http://[fd00::1]/', 'https://a:443'] },
    { targets: ['http://c:80/'] },
  ])
})

t.test('fronts for TCP on several machines need no routes, nodes or shared store', async (t) => {
  const fronts = [1, 2].map((i) => `  - { id: f${i}, host: 10.0.0.${i}, gossip: 1, admin: 2 }\n`)
  const config = `listeners: [{ tcp: 0.0.0.0:3, upstreams: [tcp://db:5432] }]\nkey: ${'k'.repeat(40)}\n`
  t.same((await checked(config, `cluster: edge\nepoch: 1\nfronts:\n${fronts.join('')}`)).routes, [])
})

t.test('entries share settings by aliases, merge keys and keys that begin with x-', async (t) => {
  const text = `x-answer: &answer { respond: { body: \${A} } }
x-headers: &headers { responseHeaders: { set: { x-a: b } } }
${LISTENERS}front: { shards: 1 }
routes:
  - &app { <<: *answer, path: / }
  - { <<: [*headers, *app], path: /c, respond: { body: own } }
${Array.from({ length: 200 }, (_, i) => `  - { path: /${i}, <<: *app }`).join('\n')}
`
  await serves(text, 'one')
  t.match(await ask(url, '/c'), { text: 'own', headers: { 'x-a': 'b' } })
  t.match(await ask(url, '/199'), { text: 'one' })
})

t.test('reads UTF-16, byte order marks and other encodings of editors', async (t) => {
  const swapped = (written: string): Buffer => Buffer.from(written, 'utf16le').swap16()
  const saved = {
    'UTF-8 with a mark': (written: string) => Buffer.from(`\ufeff${written}`),
    'UTF-16': (written: string) => Buffer.from(`\ufeff${written}`, 'utf16le'),
    'UTF-16, big-endian': (written: string) => swapped(`\ufeff${written}`),
    'lines of an old Mac': (written: string) => Buffer.from(written.replaceAll('\n', '\r')),
    'lines of Windows': (written: string) => Buffer.from(written.replaceAll('\n', '\r\n')),
  }
  for (const [name, save] of Object.entries(saved)) {
    await t.resolves(serves(save(`# für alle\n${answering(`'für ${name}'`)}`), `für ${name}`), name)
  }
  const latin1 = (body: string): Buffer => Buffer.from(`# für alle\n${answering(body)}`, 'latin1')
  await t.resolves(serves(latin1('for'), 'for'), 'in a comment, an older encoding does no harm')
  const says = /aries\.yaml:5:\d+: has a character in another encoding.*UTF-8$/
  await t.resolves(refusal(() => writeFileSync(files.config, latin1('für')), says))

  const paths = configFolder(t.testdir(), { config: `${CONFIG}keyFile: ../key\n` })
  writeFileSync(paths.map, saved['UTF-16'](MAP))
  const key = saved['UTF-16, big-endian'](`# für alle\r\n${'k'.repeat(20)}\r\n`)
  writeFileSync(join(t.testdirName, 'key'), key, { mode: 0o600 })
  t.match(await aries(['check', '--config', paths.config]), { code: 0, stderr: /^$/ })
})

/** A member notices changes of its files by itself. */
import { appendFileSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { ask } from '../../helpers/ask.ts'
import { until } from '../../helpers/until.ts'
import {
  answering,
  answers,
  files,
  folder,
  refusal,
  SITE_MAP,
  serves,
  startSite,
  status,
  url,
} from './site.ts'

const environment = join(folder, 'environment')
writeFileSync(environment, 'BODY=one\n')
const front = await startSite({ ARIES_ENVIRONMENT_FILE: environment })

const mapOf = (epoch: number): string => SITE_MAP.replace('epoch: 1', `epoch: ${epoch}`)
const hasEpoch = (epoch: number): Promise<void> =>
  until(`the map has epoch ${epoch}`, async () => (await status()).mapEpoch === epoch)
const notes = (words: RegExp): Promise<void> =>
  until(`the notes are ${words}`, async () => words.test((await status()).notes.join('\n')))

const allWaits = (): number => front.stderr().split('may be incomplete').length - 1

t.test('notices a file that is written in place, or replaced again and again', async (t) => {
  writeFileSync(files.config, answering('second'))
  await t.resolves(answers('second'))
  for (const body of ['a', 'b', 'c']) {
    writeFileSync(`${files.config}.new`, answering(body))
    renameSync(`${files.config}.new`, files.config)
    await t.resolves(answers(body))
  }
})

t.test('notices changed values in the environment file', async (t) => {
  writeFileSync(files.config, answering(`'\${BODY}'`))
  await t.resolves(answers('one'))
  writeFileSync(environment, "# changed\nBODY='two'\n")
  await t.resolves(answers('two'))
})

t.test('does not apply the beginning of a file that is copied in place', async (t) => {
  // An earlier change may have waited, because it came while the front was starting.
  const earlier = allWaits()
  const waits = (): number => allWaits() - earlier
  const allow = '    allow: [192.0.2.0/24]\n'
  const route = (path: string): string => `  - path: ${path}\n    respond: { body: secret }\n`
  const statusOf = async (path: string) => (await ask(url, path)).status
  writeFileSync(files.config, answering('whole') + route('/old') + allow)
  await answers('whole')
  t.equal(waits(), 0, 'changed values and added settings do not wait')

  writeFileSync(files.config, answering('longer') + route('/new') + allow + route('/old'))
  await until('it waits', () => waits() === 1)
  t.equal(await statusOf('/old'), 403)
  appendFileSync(files.config, allow)
  await answers('longer')

  writeFileSync(`${files.config}.new`, answering(`'\${BODY}'`) + route('/old'))
  renameSync(`${files.config}.new`, files.config)
  await answers('two')
  t.equal(waits(), 1, 'a renamed file does not wait')

  writeFileSync(environment, 'BODY=thr')
  await until('it waits for the end of the line', () => waits() === 2)
  await t.resolves(answers('thr'), 'a file that stays so is meant')
  await serves(answering('two'), 'two')
})

t.test('serves on with an invalid or missing file, and says so until it is mended', async (t) => {
  writeFileSync(files.config, `${answering('three')}fornt: {}\n`)
  await t.resolves(notes(/is refused: .*fornt: is not a known key/))
  await t.resolves(answers('two'))
  writeFileSync(files.config, answering('three'))
  await t.resolves(answers('three'))
  rmSync(files.map)
  await t.resolves(notes(/cluster\.yaml: there is no such file/))
  writeFileSync(files.map, SITE_MAP)
  await t.resolves(notes(/^$/))
})

t.test('a map must raise its epoch and keep its name, but for its comments', async (t) => {
  writeFileSync(files.map, mapOf(2))
  await hasEpoch(2)
  for (const [map, says] of [
    [mapOf(2).replace('f1', 'f2'), /epoch is still 2; raise it to 3/],
    [mapOf(3).replace('site', 'other'), /name of a running cluster cannot change/],
    [mapOf(1), /epoch 1 is older than the active epoch 2/],
  ] as const) {
    await t.resolves(refusal(() => writeFileSync(files.map, map), says))
  }
  writeFileSync(files.map, `# a remark\n${mapOf(2)}`)
  await t.resolves(notes(/^$/))
})

t.test('follows the configuration to another map, and notices a swapped link', async (t) => {
  for (const epoch of [3, 4]) {
    mkdirSync(join(folder, `v${epoch}`))
    writeFileSync(join(folder, `v${epoch}/map.yaml`), mapOf(epoch))
  }
  symlinkSync('v3', join(folder, 'current'))
  writeFileSync(files.config, `${answering('four')}map: ../current/map.yaml\n`)
  await t.resolves(hasEpoch(3))
  symlinkSync('v4', join(folder, 'next'))
  renameSync(join(folder, 'next'), join(folder, 'current'))
  await t.resolves(hasEpoch(4))
})

t.test('names missing folders, and changes that need a restart', async (t) => {
  const route = '  - { path: /files/*, files: ../public }\nmap: ../current/map.yaml\n'
  writeFileSync(files.config, answering('five') + route)
  await t.resolves(notes(/^routes\[1\] \(\/files\/\*\): there is no folder \S+\/public$/))
  mkdirSync(join(folder, 'public'))
  await t.resolves(notes(/^$/))
  t.notMatch(front.stderr(), 'after a restart')
  writeFileSync(join(folder, 'v4/map.yaml'), mapOf(5).replace('f1,', 'f1, bind: 127.0.0.1,'))
  const others = `${route}pool: { threads: 3 }\ngossip: { preset: lan }\n`
  writeFileSync(files.config, answering('six').replace('shards: 1', 'shards: 2') + others)
  const note = 'after a restart of this front: gossip, front.shards, its entry in the cluster file"'
  await t.resolves(until('it logs the note', () => front.stderr().includes(note)))
})

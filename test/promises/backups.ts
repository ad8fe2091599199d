/** A machine of a release writes the file of `aries backup`. Today's code restores it onto bare machines, as set-up does. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { writeFiles } from '../helpers/write-files.ts'
import { createStore, type Store } from './archives.ts'
import { clockAfter, KEY, MEMBERS, SECRET, start } from './machines.ts'
import { type Build, COMMAND, read } from './releases.ts'

const FILE = 'shop.backup'
const PASSPHRASE = 'größe of a passphrase\n'
const MACHINE_CONFIG = 'keyFile: ../var/aries.key\nreleases: { folder: ../var }\n'
/** The store of the project. With PostgreSQL, that of the machines replaces it. */
const STORE = 'sqlite:../.aries/aries.db'

/** Only the file goes into the archive. */
const machinesOf = (folder: string): string => `${folder} project`

export async function writeBackup(t: Test, build: Build, folder: string, kind: Store) {
  const machines = machinesOf(folder)
  for (const id of Object.keys(MEMBERS)) writeFiles(join(machines, id), { 'var/aries.key': KEY })
  const ownStore = kind === 'SQLite' ? '' : `store: ${await createStore(t, folder, kind)}\n`
  const { env, allRespond, writeProject, push, setSecret, ask } = await start(t, build, {
    folder: machines,
    version: build.version,
    variables: { STORE },
    machineConfig: MACHINE_CONFIG + ownStore,
  })
  await allRespond('/healthz')
  for (const name of ['one', 'two']) {
    writeProject(name)
    await push()
    await allRespond('/readyz')
    await ask('/notes/a', 'PUT')
  }
  await setSecret()
  const args = ['backup-here', 'send', '--config', join(machines, 'n1/etc/aries.yaml')]
  const options = { env, input: PASSPHRASE, maxBuffer: 2 ** 26 }
  const file = execFileSync(process.execPath, [join(build.folder, COMMAND), ...args], options)
  writeFileSync(join(folder, FILE), file)
  t.has(headOf(file), { version: build.version, hasStore: true }, 'the backup has the store')
}

export async function checkBackup(t: Test, today: Build, folder: string, version: string) {
  const machines = machinesOf(folder)
  const file = readFileSync(join(folder, FILE))
  for (const id of Object.keys(MEMBERS)) {
    const data = join(machines, id, 'var')
    mkdirSync(data, { recursive: true })
    const args = [join(today.folder, COMMAND), 'backup-here', 'restore', data]
    execFileSync(process.execPath, args, { input: Buffer.concat([Buffer.from(PASSPHRASE), file]) })
  }
  const { allRespond, aries, writeProject, push, ask } = await start(t, today, {
    folder: machines,
    version,
    variables: { STORE, ...clockAfter(Date.parse(headOf(file).takenAt)) },
    machineConfig: read(machines, 'n1/var/restored/settings/aries.yaml'),
  })
  const serves = async (code: string, notes: readonly string[], when: string): Promise<void> => {
    t.same(
      [await ask('/command'), await ask('/command?secret'), JSON.parse(await ask('/notes/a'))],
      [code, SECRET, { code, notes }],
      `${when}, it serves "${code}", with the variable and the whole state`,
    )
  }
  await allRespond('/readyz')
  await serves('two', ['one', 'two'], 'after the restore')
  writeProject('two')
  await aries('rollback', '--yes')
  await serves('one', ['one', 'two'], 'after a rollback')
  writeProject('three')
  await push()
  await ask('/notes/a', 'PUT')
  await serves('three', ['one', 'three', 'two'], 'after a further push')
}

function headOf(file: Buffer): { takenAt: string } {
  return JSON.parse(file.toString('utf8', 0, file.indexOf('\n')))
}

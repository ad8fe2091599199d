/** `aries backup` */
import { mkdirSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { bytes } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { sshDestinationsOf } from '../../config/admin.ts'
import { SERVICE_USER } from '../../wire/ssh/ssh.ts'
import { livingMachine } from '../admin/tunnel.ts'
import { saveAs } from '../checkpoints/file.ts'
import { type ConfigOptions, configFileOf } from '../terminal/options.ts'
import { print, printJson, remark } from '../terminal/output.ts'
import { readSecret } from '../terminal/secret.ts'
import { type Head, splitLine } from './file.ts'

const PASSPHRASE_LENGTH_MIN = 8

interface BackupOptions extends ConfigOptions {
  readonly output?: string
  readonly json?: boolean
}

export async function backup(options: BackupOptions): Promise<void> {
  const destinations = await sshDestinationsOf(configFileOf(options))
  if (destinations.length === 0)
    throw new AriesError(
      'ARIES_E_USAGE',
      'this command is for a project that `aries setup` has given a machine; for the workers of other clusters, use `aries checkpoint`, and see docs/guides/storage.md',
    )
  const ssh = await livingMachine(destinations)
  const passphrase = await readSecret('passphrase', { isNew: true })
  if (passphrase.length < PASSPHRASE_LENGTH_MIN)
    throw new AriesError(
      'ARIES_E_USAGE',
      `the passphrase needs at least ${PASSPHRASE_LENGTH_MIN} characters, because it guards the cluster key`,
    )
  if (!options.json) remark(`fetching a backup from ${ssh.destination}`)
  const remote = await ssh.start(['aries', 'backup-here', 'send'], { as: SERVICE_USER })
  remote.stdin.end(`${passphrase}\n`)
  async function* received(): AsyncGenerator<Buffer> {
    yield* remote.stdout
    const { code, stderr } = await remote.ended
    if (code === 0) return
    const why = stderr.replace(/^aries: /m, '').replace(/\n +ARIES_E_.*$/, '')
    throw new AriesError('ARIES_E_FILE', `${ssh.destination} has made no backup: ${why}`)
  }
  const save = async () => {
    const { line, rest } = await splitLine(received())
    const { ariesBackup: _, ...head }: Head = JSON.parse(line)
    async function* whole(): AsyncGenerator<string | Buffer> {
      yield `${line}\n`
      yield* rest
    }
    const file = options.output ?? defaultFile(head)
    return { ...head, file, bytes: await saveAs(file, async () => Readable.from(whole())) }
  }
  const saved = await save().finally(() => remote.kill())
  if (!saved.hasStore)
    remark('warning: the store is not in this backup; back PostgreSQL up with pg_dump')
  if (options.json) printJson(saved)
  else print(`${saved.file} has the backup of ${saved.cluster} (${bytes(saved.bytes)})`)
}

/** Outside of the project, where Git and a push would take it along. */
function defaultFile({ cluster, takenAt }: Pick<Head, 'cluster' | 'takenAt'>): string {
  const folder = join(homedir(), 'aries-backups')
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  const name = `${cluster}-${takenAt.slice(0, 19).replaceAll(':', '')}`
  return join(folder, `${name.replaceAll(/[^\w-]/g, '_')}.backup`)
}

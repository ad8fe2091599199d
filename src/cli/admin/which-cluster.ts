/** Keeps a command that is meant for `aries dev` from reaching the machines of the project. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { dirname, join } from 'node:path'
import type { ClusterInfo } from '../../admin/api.ts'
import { harmless } from '../../admin/text.ts'
import { isLoopback, parseAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { ensureFolder } from '../../base/files.ts'
import { adminsOf } from '../../config/admin.ts'
import { ConfigDocument } from '../../config/document.ts'
import { projectFolderOf } from '../../config/find.ts'
import { DATA_FOLDER } from '../../config/project.ts'
import { Problems } from '../../config/text/problems.ts'
import { wayTo } from '../../wire/admin-connector.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { remark } from '../terminal/output.ts'
import type { AdminClient } from './client.ts'
import { localConfigFile } from './cluster-keys.ts'

export interface WhichOptions {
  readonly config?: string
  readonly dev?: boolean
  readonly remote?: boolean
}

/** Tells other commands that `aries dev` runs this project, until this process ends. */
export function markDev(configFile: string, admin: string): void {
  const file = markOf(configFile)
  try {
    ensureFolder(dirname(file))
    writeFileSync(file, JSON.stringify({ pid: process.pid, admin }))
    process.once('exit', () => rmSync(file, { force: true }))
    writeFileSync(join(dirname(file), '.gitignore'), '*\n', { flag: 'wx' })
  } catch {
    // Git ignores the folder already, or the project cannot be written.
  }
}

/** The admin address of the project's `aries dev`, if that is meant. Throws `ARIES_E_USAGE` if it is not clear what is. */
export async function devAdminFor({
  config,
  dev,
  remote,
}: WhichOptions): Promise<string | undefined> {
  const file = localConfigFile(config)
  const admin = file && runningDev(file)
  if (dev)
    return admin || refuse('--dev needs a running `aries dev` of this project; start it first')
  if (!admin) return undefined
  const isAmbiguous = await namesOtherMachines(file)
  if (isAmbiguous && !remote)
    refuse(
      '`aries dev` runs this project, and its files name other machines, too; add --dev for `aries dev`, or --remote for those machines',
    )
  if (remote && !isAmbiguous)
    refuse(
      '--remote would reach `aries dev`, because the files of this project name no other machine',
    )
  return undefined
}

/** Prints the name of the cluster on standard error. */
export async function nameCluster(
  client: AdminClient,
  { admin }: ReadOptions,
): Promise<ClusterInfo> {
  const info = await client.call('cluster')
  remark(`cluster ${harmless(info.cluster)}${info.isDev ? ' of aries dev' : ''} at ${wayTo(admin)}`)
  return info
}

function markOf(configFile: string): string {
  return join(projectFolderOf(configFile), DATA_FOLDER, 'dev.json')
}

function runningDev(configFile: string): string | undefined {
  try {
    const { pid, admin } = JSON.parse(readFileSync(markOf(configFile), 'utf8'))
    process.kill(pid, 0)
    return admin
  } catch {
    return undefined
  }
}

async function namesOtherMachines(configFile: string): Promise<boolean> {
  const document = await ConfigDocument.read(configFile, undefined, new Problems(configFile), [
    'ssh',
  ])
  if (document?.setting('ssh') !== undefined) return true
  const own = Object.values(networkInterfaces()).flatMap((all = []) =>
    all.map(({ address }) => address),
  )
  // Variables that are not set here belong to other machines.
  const admins = await adminsOf({ configFile }).catch(() => undefined)
  const hosts = admins?.map((admin) => parseAddress(admin)!.host)
  return hosts?.some((host) => !isLoopback(host) && !own.includes(host)) ?? true
}

function refuse(why: string): never {
  throw new AriesError('ARIES_E_USAGE', why)
}

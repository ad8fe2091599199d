/** `aries keys`: shows the keys of the members, and rotates them while the cluster serves. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterMember } from '../admin/api.ts'
import { byRoleAndId, harmless, table } from '../admin/text.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { type KeyOrder, keyId, sealOrder } from '../base/keys.ts'
import { makeKey } from '../base/made-key.ts'
import type { KeysInfo } from '../config/key-ring.ts'
import { isSeen } from '../gossip/quorum.ts'
import { currentTunnel } from '../wire/admin-connector.ts'
import type { Ssh } from '../wire/ssh/ssh.ts'
import { changing, withClient, withMember } from './admin/client.ts'
import { type KeySource, keysByCertificate } from './admin/cluster-keys.ts'
import { loadServedConfig } from './members/releases.ts'
import {
  type ConfigOptions,
  configFileOf,
  mapFileOf,
  type ReadOptions,
} from './terminal/options.ts'
import { ignoreClosedOutput, print, printJson, remark } from './terminal/output.ts'

/** By then, messages with an old key have arrived, or were sent again with the new one. */
const SETTLE_MS = 4_000

export type RotateOptions = ReadOptions &
  ConfigOptions & {
    /** Continue although members are away. They cannot rejoin without help. */
    readonly force?: boolean
  }

type Act =
  | { readonly do: 'install'; readonly key: string }
  | { readonly do: 'use' | 'remove'; readonly id: string }

export async function keysStatus(options: ReadOptions): Promise<void> {
  const { present } = await membersOf(options)
  const infos = await Promise.all(present.map((member) => infoOf(member)))
  if (options.json) printJson(infos)
  else print(statusText(infos))
}

export async function keysRotate(options: RotateOptions): Promise<number | undefined> {
  const ssh = currentTunnel()?.ssh
  if (ssh) return rotateThere(ssh, options)
  const config = await loadServedConfig(configFileOf(options), mapFileOf(options))
  const { certificate, keyFile } = config
  const isByCertificate = config.keys.length === 0 && certificate !== undefined
  const [own] = isByCertificate ? await keysByCertificate(options.admin, certificate) : config.keys
  if (own === undefined && isByCertificate) {
    const words = `no member at ${options.admin} accepts the certificate ${certificate.cert} and sends the cluster key; check that the member runs, and its \`certificate\` settings`
    throw new AriesError('ARIES_E_ADMIN_UNREACHABLE', words)
  }
  if (own === undefined || (keyFile === undefined && !isByCertificate)) {
    throw new AriesError(
      'ARIES_E_KEYS',
      'this command rotates only keys in a key file; move the key to a file and set `keyFile: <file>` instead of `key`, or change a list of keys by hand (docs/reference/keys.md)',
    )
  }
  const infos = await changing(options, () => rotate(own, options))
  if (options.json) printJson(infos)
  else print(`all members use ${infos[0]?.accepts[0]} and accept no other key`)
  return undefined
}

/** Neither the old key nor the new one leaves the machines. */
async function rotateThere(ssh: Ssh, { admin, force, json }: RotateOptions): Promise<number> {
  const flags = [...(force ? ['--force'] : []), ...(json ? ['--json'] : [])]
  const command = ['aries', 'keys', 'rotate', '--admin', admin, ...flags]
  if (!json) remark(`rotating the key on ${ssh.destination}`)
  const { code, stdout, stderr } = await ssh.run(command, { as: 'aries' })
  if (stderr) remark(harmless(stderr))
  process.stdout.write(harmless(stdout))
  return code
}

/** `known`: a key that every member accepts. */
async function rotate(known: string, options: RotateOptions): Promise<KeysInfo[]> {
  const { present, away } = await membersOf(options)
  if (away.length > 0 && !options.force) {
    throw new AriesError(
      'ARIES_E_KEYS',
      `the key was not rotated, because these members are not alive: ${away.map(({ id }) => id).join(', ')}; a member that misses the rotation cannot come back with the old key; start these members, or use --force to continue without them`,
    )
  }
  ignoreClosedOutput()
  const rotation = new Rotation(present, known)
  const key = makeKey(Date.now(), known)
  try {
    await rotation.run(key, (step) => remark(step))
  } catch (thrown) {
    const error = toAriesError(thrown)
    if (error.code !== 'ARIES_E_ADMIN_UNREACHABLE') throw error
    const why = `${error.message}; all members can still communicate; run the command again to continue`
    throw new AriesError('ARIES_E_KEYS', `the rotation has stopped: ${why}`)
  }
  return Promise.all(present.map((member) => infoOf(member, async () => ({ keys: [key] }))))
}

/** Installs the key everywhere, then uses it everywhere, so that members always understand each other. */
class Rotation {
  readonly #members: readonly ClusterMember[]
  /** A key that every member currently accepts. Orders are sealed with it. */
  #known: string
  readonly #keys: KeySource = async () => ({ keys: [this.#known] })

  constructor(members: readonly ClusterMember[], known: string) {
    this.#members = members
    this.#known = known
  }

  async run(key: string, report: (step: string) => void): Promise<void> {
    const id = keyId(key)
    await this.#prepare()
    report(`installing ${id}`)
    await this.#all({ do: 'install', key })
    report(`${id} is installed on all members; switching to it`)
    await this.#all({ do: 'use', id })
    this.#known = key
    report(`${id} is in use by all members; removing the old keys`)
    await sleep(SETTLE_MS)
    await this.#removeAllBut(new Set([id]))
  }

  /** Checks that every member can be changed, and removes the leftovers of an earlier rotation. */
  async #prepare(): Promise<void> {
    const infos = await Promise.all(this.#members.map((member) => infoOf(member, this.#keys)))
    const fixed = infos.filter(({ file }) => !file).map(({ id }) => id)
    if (fixed.length > 0) {
      throw new AriesError(
        'ARIES_E_KEYS',
        `${fixed.join(', ')}: the key is in the configuration, not in a key file; move it to a file and set \`keyFile\``,
      )
    }
    // After an interrupted rotation, members may send with different keys. All of these stay.
    await this.#removeAllBut(new Set(infos.flatMap(({ accepts }) => accepts.slice(0, 1))))
  }

  async #removeAllBut(kept: ReadonlySet<string>): Promise<void> {
    for (const member of this.#members) {
      const { accepts } = await infoOf(member, this.#keys)
      for (const id of accepts) if (!kept.has(id)) await this.#one(member, { do: 'remove', id })
    }
  }

  /** Sequential, because members on one machine may share a key file. */
  async #all(act: Act): Promise<void> {
    for (const member of this.#members) await this.#one(member, act)
  }

  async #one(member: ClusterMember, act: Act): Promise<void> {
    const { accepts: has } = await infoOf(member, this.#keys)
    const order: KeyOrder = { ...act, member: member.id, has }
    const sealed = sealOrder(this.#known, order)
    await withMember(member, (client) => client.call('changeKeys', { sealed }), this.#keys)
  }
}

async function membersOf(
  options: ReadOptions,
): Promise<{ present: ClusterMember[]; away: ClusterMember[] }> {
  const { members } = await withClient(options, (client) => client.call('cluster'))
  const ordered = members.toSorted(byRoleAndId)
  const present = ordered.filter(isSeen)
  return { present, away: ordered.filter((member) => !present.includes(member)) }
}

function infoOf(member: ClusterMember, keys?: KeySource): Promise<KeysInfo> {
  return withMember(member, (client) => client.call('keys'), keys)
}

function statusText(infos: readonly KeysInfo[]): string {
  const packets = ({ opened }: KeysInfo): string =>
    Object.entries(opened)
      .map(([key, count]) => `${key} ${count.toFixed(0)}`)
      .join(', ') || '-'
  const source = ({ certificate, file }: KeysInfo): string =>
    certificate ? 'members, by certificate' : file ? 'key file' : 'configuration'
  return table(
    [
      { title: 'MEMBER', cell: ({ id }) => id },
      { title: 'USES', cell: ({ accepts }) => accepts[0] ?? 'none' },
      { title: 'ACCEPTS TOO', cell: ({ accepts }) => accepts.slice(1).join(' ') || '-' },
      { title: 'FROM', cell: source },
      { title: 'PACKETS HEARD', cell: packets },
    ],
    infos,
  )
}

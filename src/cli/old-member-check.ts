/** Checks the files of running members of 0.9.0, which judge them only by their own rules before they restart. */
import { readFile, readlink } from 'node:fs/promises'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { valuesIn } from '../base/environment-file.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { decodeText } from '../base/text.ts'
import { findConfig } from '../config/find.ts'
import { loadConfig } from '../config/load.ts'
import { isProjectFile } from '../config/project.ts'
import { storeTlsProblem } from '../config/store.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { localConfigFile } from './admin/cluster-keys.ts'

type LoadOptions = NonNullable<Parameters<typeof loadConfig>[1]>

const REFUSED_NOTE = 'the changed configuration is refused'

/**
 * Throws if they cannot restart: `ARIES_E_CONFIG` if this version would refuse their configuration. They do not tell which file that is. So the
 * file of a member on this machine stands for all, or else the file that this command finds.
 */
export async function checkOldMembers(members: readonly NodeStatusInfo[]): Promise<void> {
  const refuse = (why: string, lines: readonly string[] = []): never => {
    const text = [`nothing was restarted, because ${why}`, ...new Set(lines)].join('\n  ')
    throw new AriesError('ARIES_E_CONFIG', text)
  }
  const ids = members.map(({ id }) => id).join(', ')
  const local = (await Promise.all(members.map(startOf))).filter((each) => each !== undefined)
  const file = localConfigFile()
  // A front keeps its process if the new one does not start.
  if (local.length === 0 && file === undefined && members.some(({ role }) => role === 'node'))
    refuse(
      `the configuration of ${ids} has to be checked for the upgrade, and is not here; run the command on one of their machines, or name a copy of the file in ARIES_CONFIG`,
    )
  const lines =
    local.length === 0 && file !== undefined
      ? await newProblemsOf(file)
      : (await Promise.all(local.map(startProblemsOf))).flat()
  if (lines.length > 0)
    refuse(`${ids} would not start from this configuration after the upgrade`, lines)
  // The file has a line that only this version knows. A node reads its file before it restarts, and a front does not.
  const stuck = members.filter(
    ({ role, notes }) => role === 'node' && notes.some((note) => note.startsWith(REFUSED_NOTE)),
  )
  if (stuck.length === 0) return
  const names = stuck.map(({ id }) => id)
  throw new AriesError(
    'ARIES_E_MOVE_REFUSED',
    `nothing was restarted, because 0.9.0 refuses the changed configuration of ${names.join(', ')}, and restarts no node with it. Stop and start these nodes one at a time, which moves their workers, too: \`aries check && systemctl restart aries-node@${names[0]}\` on its machine. Then name the fronts in \`aries restart\``,
  )
}

/** The files and variables of a member's process. Undefined: it is not on this machine, or this user may not see it. */
async function startOf({ id, role, pid }: NodeStatusInfo) {
  const list = async (name: string) => (await readFile(`/proc/${pid}/${name}`, 'utf8')).split('\0')
  const found = await Promise.all([
    list('cmdline'),
    list('environ'),
    readlink(`/proc/${pid}/cwd`),
  ]).catch(() => undefined)
  if (found === undefined) return undefined
  const [args, variables, cwd] = found
  const text = { type: 'string' } as const
  const options = { id: { ...text, default: 'f1' }, config: text, map: text }
  const { values } = parseArgs({ args, options, strict: false })
  if (!args.includes(role) || values.id !== id) return undefined
  const env = Object.fromEntries(variables.map((each) => each.split(/=(.*)/s, 2)))
  const [config, map] = [values.config ?? env.ARIES_CONFIG, values.map].map((each) =>
    each ? resolve(cwd, each) : undefined,
  )
  const file = config ?? findConfig(cwd)
  if (file === undefined) return undefined
  const fromFile = await valuesOfFile(
    env.ARIES_ENVIRONMENT_FILE && resolve(cwd, env.ARIES_ENVIRONMENT_FILE),
  )
  return { role, file, env: { ...env, ...fromFile }, ...(map && { mapFile: map }) }
}

/** 0.9.0 has ignored the variables for TLS, which may be meant for another database. */
async function startProblemsOf(
  start: NonNullable<Awaited<ReturnType<typeof startOf>>>,
): Promise<string[]> {
  const lines = await problemsOf(start.file, start)
  if (lines.length > 0 || start.role !== 'node') return lines
  const { store } = await loadConfig(start.file, start)
  const why = await storeTlsProblem(store, start.env, { allowsPlain: true })
  return why === undefined ? [] : [`store: ${why}`]
}

async function valuesOfFile(file: string | undefined): Promise<Record<string, string>> {
  const bytes = file ? await readFile(file).catch(() => undefined) : undefined
  return bytes ? valuesIn(decodeText(bytes)) : {}
}

/** What only this version refuses. Other problems may come from the variables and files that this machine lacks. */
async function newProblemsOf(file: string): Promise<string[]> {
  const added = async (options: LoadOptions): Promise<string[]> => {
    const known = await problemsOf(file, { ...options, isStored: true })
    return (await problemsOf(file, options)).filter((line) => !known.includes(line))
  }
  const lines = await added({})
  if (lines.length > 0 || isProjectFile(file)) return lines
  const bytes = await readFile(file).catch(() => undefined)
  return bytes ? added({ texts: new Map([[file, decodeText(bytes)]]) }) : []
}

function problemsOf(file: string, options: LoadOptions): Promise<string[]> {
  return loadConfig(file, options).then(
    () => [],
    (error) =>
      toAriesError(error)
        .message.replace(/^\d+ problems\n */, '')
        .split(/\n */),
  )
}

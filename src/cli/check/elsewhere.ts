/** `aries check` for a project whose members run on other machines, which have files and variables of their own. */
import { existsSync } from 'node:fs'
import { isIP } from 'node:net'
import { dirname, resolve } from 'node:path'
import { parseAddress } from '../../base/address.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { adminsOf } from '../../config/admin.ts'
import { ConfigDocument, textsIn } from '../../config/document.ts'
import { currentEnvironment } from '../../config/environment.ts'
import { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import { formatFile, formatPath, Problems } from '../../config/text/problems.ts'
import { bindProblem } from '../dev/preflight.ts'

/** Valid as a host, a key and a password. */
const STAND_IN = 'set-on-the-machines.invalid'
const STAND_IN_STORE = `postgres://${STAND_IN}/aries?sslmode=disable`
const REQUIRED_VARIABLE = /(?<!\$)\$\{(\w+)\}/g
/** A shell replaces the variables of these lines. */
const FOR_SHELL = /\.command$|^commands\.[^.]+$|^push\.(?:build|before|check)$/
const FILE_SETTING = /\.(?:files?|tryFiles|ca|errorPages\.[^.]+)$/

/** The configuration as it is written, if it names `ssh`, or only addresses that this computer lacks. */
export async function writtenForOthers(configFile: string): Promise<ConfigDocument | undefined> {
  const document = await ConfigDocument.read(configFile, undefined, new Problems(configFile))
  if (!document || document.setting('releases') !== undefined) return undefined
  if (document.setting('ssh') !== undefined) return document
  const admins = await adminsOf({ configFile }).catch(() => [])
  for (const { host } of admins.map((admin) => parseAddress(admin)!))
    if (!isIP(host) || !(await bindProblem({ transport: 'tcp', host, port: 0 }))) return undefined
  return admins.length > 0 ? document : undefined
}

/** Loads it with stand-ins for what the machines have. Undefined: no mistake is found, but the check needs their values. */
export async function loadForOthers(
  written: ConfigDocument,
  options: { readonly warnings: string[]; readonly conversions: string[] },
): Promise<Config | undefined> {
  const own = await currentEnvironment()
  const env = { ...own }
  const file = written.file
  /** The beginnings of the problems that only a machine can judge. */
  const places: string[] = []
  for (const [path, text] of textsIn(written.data)) {
    if (FOR_SHELL.test(path.join('.'))) continue
    const names = Array.from(text.matchAll(REQUIRED_VARIABLE), ([, name]) => name!)
    const unset = names.filter((name) => own[name] === undefined)
    const isStore = path[0] === 'store' && text.startsWith('${')
    for (const name of unset) env[name] = isStore ? STAND_IN_STORE : STAND_IN
    const isAbsent = FILE_SETTING.test(path.join('.')) && text[0] === '/' && !existsSync(text)
    if (unset.length === 0 && !isAbsent) continue
    const { line, column } = written.locate(path)
    places.push(`${formatFile(file)}:${line}:${column}:`)
    const what = isAbsent ? text : unset.join(' and ')
    options.warnings.push(
      `${formatPath(path)}: this computer lacks ${what}, which the machines need`,
    )
  }
  const isKeyOfMachines =
    JSON.stringify(written.setting('key') ?? '').includes('${') ||
    ['ssh', 'keyFile', 'certificate'].some((name) => written.setting(name) !== undefined)
  const machine = {
    keys: { keys: [STAND_IN], keyFile: undefined, certificate: undefined },
    keysFolder: dirname(file),
    secretVariables: [],
    // Set-up has given several machines a store of their own.
    store: [written.setting('ssh')].flat().length > 1 ? STAND_IN_STORE : undefined,
    dataPath: (path: string) => resolve(dirname(file), path),
  }
  try {
    return await loadConfig(file, { ...options, env, ...(isKeyOfMachines && { machine }) })
  } catch (error) {
    const lines = toAriesError(error)
      .message.replace(/^\d+ problems\n/, '')
      .split('\n')
    const others = lines.filter((line) => !places.some((each) => line.trim().startsWith(each)))
    if (others.length === 0) return undefined
    throw others.length === lines.length
      ? error
      : new AriesError('ARIES_E_CONFIG', others.join('\n'))
  }
}

/** Compares `engines.node` of a project with the Node that its commands get. */
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import satisfies from 'semver/functions/satisfies.js'
import validRange from 'semver/ranges/valid.js'
import { decodeText } from '../../base/text.ts'
import type { Config } from '../../config/schema.ts'
import { commandEnvironment } from './environment.ts'

const TIMEOUT_MS = 10_000

/** Most programs also run on a newer Node, so this is no reason to refuse them. */
export async function nodeVersionWarnings(config: Config, folder: string): Promise<string[]> {
  const range = await readFile(join(folder, 'package.json'))
    .then((bytes) => JSON.parse(decodeText(bytes)).engines.node)
    .catch(() => undefined)
  if (typeof range !== 'string' || !validRange(range)) return []
  const warnings: string[] = []
  const asks = `package.json: engines.node asks for ${range}`
  if (config.tasks.size + config.classes.size > 0 && !satisfies(process.version, range))
    warnings.push(`${asks}, but tasks and workers run on the Node of Aries, ${process.version}`)
  const versions = await Promise.all(
    Array.from(config.commands?.values() ?? [], async (command) => {
      const options = { env: commandEnvironment(config, command), cwd: folder, timeout: TIMEOUT_MS }
      const run = await promisify(execFile)('node', ['--version'], options).catch(() => undefined)
      return { name: command.name, version: run?.stdout.trim() }
    }),
  )
  for (const [version, commands] of Map.groupBy(versions, (each) => each.version)) {
    if (!version || satisfies(version, range)) continue
    const names = commands.map(({ name }) => name).join(', ')
    warnings.push(
      `${asks}, but ${names} will run on Node ${version}; change engines.node, or unpack that Node from nodejs.org to /opt/node on each machine, and give the command \`env: { PATH: /opt/node/bin:/usr/bin:/bin }\``,
    )
  }
  return warnings
}

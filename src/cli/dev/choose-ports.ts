/** Chooses ports for a project without a configuration, because another project may use the default ones. */
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Address } from '../../base/address.ts'
import { type Listen, listensOf } from '../../config/listens.ts'
import { GENERATED_MAP, isProjectFile } from '../../config/project.ts'
import type { Config } from '../../config/schema.ts'
import { freePorts } from '../members/free-ports.ts'
import { bindProblem, PORT_TAKEN } from './preflight.ts'

const PORT_MAX = 65_535
const PORT_IN_MAP = /\b(gossip|data|admin): (\d+)/g

/** Replaces ports that are in use. Returns true if the configuration must be loaded again. */
export async function choosePorts(config: Config, tell: (line: string) => void): Promise<boolean> {
  const mark = join(dirname(config.mapFile), 'dev.pid')
  if (!isProjectFile(config.file) || isAlive(mark)) return false
  writeFileSync(mark, String(process.pid))
  const taken: Listen[] = []
  for (const listen of listensOf(config)) {
    if ((await bindProblem(listen)) === PORT_TAKEN) taken.push(listen)
  }
  if (taken.length === 0) return false
  if (taken.some(({ file }) => file === config.mapFile)) {
    const free = await freePorts([...GENERATED_MAP.matchAll(PORT_IN_MAP)].length)
    // Other commands read the admin port from this file.
    const map = GENERATED_MAP.replace(PORT_IN_MAP, (_, name) => `${name}: ${free.pop()}`)
    writeFileSync(config.mapFile, map)
  }
  const listener = taken.find(({ file }) => file === config.file)
  if (listener) {
    const port = await nextFree(listener)
    process.env['PORT'] = String(port)
    tell(`another program has port ${listener.port}; clients use port ${port} instead`)
  }
  return true
}

/** Whether the process whose id is in the file is still running, so that the project runs already. */
function isAlive(file: string): boolean {
  try {
    return process.kill(Number(readFileSync(file, 'utf8')), 0)
  } catch {
    return false
  }
}

async function nextFree({ host, port }: Address): Promise<number> {
  for (let next = port + 1; next <= PORT_MAX; next++) {
    if ((await bindProblem({ transport: 'tcp', host, port: next })) === undefined) return next
  }
  return port
}

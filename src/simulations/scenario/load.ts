import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { AriesError } from '../../base/errors.ts'
import { decodeText } from '../../base/text.ts'
import { ConfigDocument } from '../../config/document.ts'
import { validate } from '../../config/issues.ts'
import { Problems } from '../../config/text/problems.ts'
import { POLICIES } from './policies.ts'
import { type MachineInit, type Scenario, type ScenarioFile, scenarioSchema } from './schema.ts'

const ARRIVALS_MAX = 1_000_000
const MACHINES_MAX = 4_096

export function shippedScenarios(): string[] {
  return readdirSync(shippedFolder())
    .filter((file) => file.endsWith('.yaml'))
    .map((file) => basename(file, '.yaml'))
    .toSorted()
}

/** Reads an included scenario or a file. Throws one `ARIES_E_CONFIG` with a line for every problem. */
export function loadScenario(nameOrFile: string): Scenario {
  const shipped = /^[a-z0-9-]+$/.test(nameOrFile)
    ? join(shippedFolder(), `${nameOrFile}.yaml`)
    : undefined
  const file = shipped !== undefined && existsSync(shipped) ? shipped : resolve(nameOrFile)
  const problems = new Problems(file)
  const document = read(file, nameOrFile, problems)
  const parsed = document && validate(scenarioSchema, document, 'docs/results/scenarios.md')
  const machines = parsed ? parsed.machines.flatMap(expand) : []
  if (parsed) checkWhole(parsed, machines, document)
  if (problems.count > 0) throw problems.toError()
  return { ...parsed!, machines, name: basename(file).replace(/\.ya?ml$/, '') }
}

/** `config/scenarios` of the package, found from `src` and from `dist/src`. */
function shippedFolder(): string {
  let at = dirname(fileURLToPath(import.meta.url))
  while (!existsSync(join(at, 'config/scenarios'))) at = dirname(at)
  return join(at, 'config/scenarios')
}

function read(file: string, asked: string, problems: Problems): ConfigDocument | undefined {
  try {
    return ConfigDocument.parse(file, decodeText(readFileSync(file)), {}, problems)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (code !== 'ENOENT') throw new AriesError('ARIES_E_CONFIG', `${asked}: ${message}`)
    const names = shippedScenarios().join(', ')
    throw new AriesError(
      'ARIES_E_CONFIG',
      `there is no file or scenario ${asked}; included scenarios: ${names}`,
    )
  }
}

function expand(machine: ScenarioFile['machines'][number]): MachineInit[] {
  const { id, count, ...rest } = machine
  if (count === 1) return [{ id, ...rest }]
  return Array.from({ length: count }, (_, i) => ({ id: `${id}-${i + 1}`, ...rest }))
}

function checkWhole(
  scenario: ScenarioFile,
  machines: readonly MachineInit[],
  document: ConfigDocument,
): void {
  const ids = new Set(machines.map(({ id }) => id))
  if (ids.size < machines.length) document.add(['machines'], 'two machines have the same name')
  if (machines.length > MACHINES_MAX) {
    document.add(['machines'], `has ${machines.length} machines, more than ${MACHINES_MAX}`)
  }
  const { untilS, everyS } = scenario.jobs
  if (untilS / everyS > ARRIVALS_MAX) {
    const words = `gives more than ${ARRIVALS_MAX} arrivals with \`untilS\` ${untilS}`
    document.add(['jobs', 'everyS'], words)
  }
  for (const [key, value] of Object.entries({ ...scenario.jobs })) {
    if (typeof value !== 'object' || !('uniform' in value)) continue
    const [from, to] = value.uniform
    if (from > to)
      document.add(['jobs', key, 'uniform'], 'the first value must not exceed the second')
  }
  for (const [index, failure] of scenario.failures.entries()) {
    if (ids.has(failure.machine)) continue
    document.add(['failures', index, 'machine'], 'is not a machine of this scenario')
  }
  for (const [index, { policy, to }] of scenario.published.entries()) {
    for (const [key, name] of Object.entries({ policy, to })) {
      if (Object.hasOwn(POLICIES, name)) continue
      const words = `is not a policy; policies are ${Object.keys(POLICIES).join(', ')}`
      document.add(['published', index, key], words)
    }
  }
}

/** The driver of `aries setup`: it gathers what `plan.ts` needs, and carries out the steps. */
import { randomBytes } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import { existsSync, realpathSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import type { Readable } from 'node:stream'
import { formatAddress, isWildcard } from '../base/address.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { readTextSync } from '../base/text.ts'
import { GENERATED_MAP } from '../config/project.ts'
import { ownBuild } from '../packaging/build.ts'
import { assembleAries, discardAssembled, installAssembled } from '../packaging/install.ts'
import { Ssh } from '../wire/ssh/ssh.ts'
import { isAlone } from './cluster-plan.ts'
import { FACTS_SCRIPT, type Facts, MARK, parseFacts } from './facts.ts'
import { firewallWarnings } from './firewalls.ts'
import type { Plan } from './plan.ts'
import { testLinks } from './probe.ts'
import {
  addressOf,
  destinationsOf,
  domainsOf,
  mapOf,
  type Project,
  type ProjectFile,
  settingsOf,
} from './project.ts'
import { pendingOf, planWithChange } from './replace.ts'
import type { Backup } from './restore.ts'
import type { Leaving, Machine, PlannedStep, Situation } from './situation.ts'

export interface Request {
  readonly configFile: string
  /** Besides those that the project names. */
  readonly destinations: readonly string[]
  readonly domains: readonly string[]
  readonly mayGoBack: boolean
  readonly isDryRun: boolean
  /** The one to restore. `unlock` checks its passphrase, and resolves with the input of its step. */
  readonly backup?: (Backup & { unlock(): Promise<Readable> }) | undefined
  /** The user's PostgreSQL. Its URL has no password. */
  readonly store?: { readonly url: string; askPassword(): Promise<string> } | undefined
  readonly virtualIps: readonly string[]
  /** Variables that may name a service at `localhost`, because every machine has it. */
  readonly localVariables: readonly string[]
  /** The machine to give up. Its successor is the only one of `destinations`. */
  readonly old?: string | undefined
  readonly confirm: (question: string) => Promise<boolean>
  readonly onProgress: (words: string) => void
}

export interface Report {
  readonly cluster: string
  readonly machines: readonly { destination: string; system: string; arch: string }[]
  readonly warnings: readonly string[]
  /** Those that were done, or in a dry run would be. */
  readonly steps: readonly Pick<PlannedStep, 'name' | 'title' | 'machine'>[]
  /** Where the site serves after a push. */
  readonly urls: readonly string[]
  /** Where the records of DNS should lead. */
  readonly addresses: readonly string[]
  readonly hasRelease: boolean
}

const WAITING = 'waiting for another run of set-up, which is still at work there'
/** A step goes on when its connection is lost, so the next run has to wait for it. */
const LOCK = `if [ -d ${MARK} ]; then exec 8<${MARK}; flock -n 8 || { echo '${WAITING}'; flock -w 900 8; } || { echo 'another run has held the lock on ${MARK} for 15 minutes' >&2; exit 1; }; fi`

export async function setUp(request: Request): Promise<Report> {
  const { domains, mayGoBack, backup, onProgress } = request
  const project = readProject(request.configFile)
  const settings = settingsOf(project.config)
  // The machine of a restore takes the place of all others.
  const listed = destinationsOf(settings).slice(0, backup ? 1 : undefined)
  const old = request.old && (await asListed(request.old, listed))
  const named = listed.flatMap((each) => (each === old ? request.destinations : each))
  const destinations = new Set([
    ...request.destinations,
    ...(backup && request.destinations.length > 0 ? [] : named),
  ])
  if (destinations.size === 0)
    throw new AriesError(
      'ARIES_E_USAGE',
      old ? `${old} is the only machine` : 'name the machine, as in `aries setup root@203.0.113.5`',
    )

  const connections = new Map<string, Ssh>()
  const namedHosts = await Promise.all(named.map(async (each) => (await Ssh.to(each)).hostName))
  const found = new Map<number, Machine>()
  const factsOf = async (destination: string): Promise<Facts> => {
    onProgress(`checking ${destination}`)
    const ssh = await Ssh.to(destination)
    connections.set(destination, ssh)
    const askedMs = Date.now()
    const output = await runScript(ssh, FACTS_SCRIPT, {
      onLine: (line) => line === WAITING && onProgress(line),
    })
    return parseFacts(output, askedMs, Date.now())
  }
  // One at a time, because `ssh` may ask questions.
  for (const destination of destinations) {
    if (found.has(named.indexOf(destination))) continue
    const facts = await factsOf(destination)
    const { hostName } = connections.get(destination)!
    // Another port of that host may lead to another machine, so a bare one must have the very name.
    const at =
      named.includes(destination) || !facts.cluster
        ? named.indexOf(destination)
        : namedHosts.indexOf(hostName)
    const addresses = await addressesOf(hostName)
    found.set(at < 0 ? named.length + found.size : at, {
      destination,
      facts,
      isNamed: at >= 0,
      addresses,
    })
  }
  const machines = [...found].toSorted(([a], [b]) => a - b).map(([, machine]) => machine)
  const lookups = [...domainsOf(settings), ...domains].map(
    async (name) => [name, await addressesOf(name)] as const,
  )
  const dns = new Map(await Promise.all(lookups))
  const run: Run = (machine, script, options = {}) =>
    runScript(connections.get(machine)!, script, options)
  const plan = await checkedPlan(request, run, {
    project,
    machines,
    build: await ownBuild(),
    domains,
    dns,
    mayGoBack,
    backup,
    storeUrl: request.store?.url,
    virtualIps: request.virtualIps,
    leaving: old
      ? await leavingOf(old, request.destinations[0], listed, machines, factsOf)
      : undefined,
  })

  const has = (step: string): boolean =>
    !request.isDryRun && plan.steps.some(({ name }) => name === step)
  const newPassword = (): string => randomBytes(24).toString('hex')
  const inputs: Record<string, Readable | string | false> = {
    restore: has('restore') && (await backup!.unlock()),
    'change-passwords': `${newPassword()}\n${newPassword()}\n`,
    'swap-key': randomBytes(32).toString('base64'),
    'new-passwords':
      has('new-passwords') &&
      `${(await request.store?.askPassword()) ?? newPassword()}\n${newPassword()}\n`,
  }

  for (const [i, step] of request.isDryRun ? [] : plan.steps.entries()) {
    onProgress(
      `[${i + 1}/${plan.steps.length}] ${step.machine ? `${step.machine}: ` : ''}${step.title}`,
    )
    try {
      const from = 'script' in step && step.from
      const input = from ? await run(from.machine, from.script) : inputs[step.name] || undefined
      await carryOut(
        step,
        connections.get(step.machine ?? '')!,
        (words) => onProgress(`      ${words}`),
        input,
      )
    } catch (thrown) {
      throw new AriesError(
        'ARIES_E_SETUP_FAILED',
        `could not ${step.title}: ${toAriesError(thrown).message}`,
      )
    }
  }
  const closed = machines.map(({ destination }) =>
    firewallWarnings(destination, settingsOf(plan.project.config)),
  )
  return {
    cluster: mapOf(plan.project.map).cluster,
    machines: machines.map(({ destination, facts: { system, arch } }) => ({
      destination,
      system,
      arch,
    })),
    warnings: [...plan.warnings, ...(await Promise.all(closed)).flat()],
    steps: plan.steps.map(({ name, title, machine }) => ({
      name,
      title,
      ...(machine && { machine }),
    })),
    urls: urlsOf(plan.project.config, connections.get(machines[0]!.destination)!.hostName),
    addresses: plan.entrances,
    hasRelease: backup !== undefined || machines.some(({ facts }) => facts.hasRelease),
  }
}

type Run = (
  machine: string,
  script: string,
  options?: Parameters<typeof runScript>[2],
) => Promise<string>

const refusal = (reasons: readonly string[]): AriesError =>
  new AriesError('ARIES_E_SETUP_REFUSED', ['nothing was changed', ...reasons].join('\n  '))

/** The user may name a machine of `ssh` by its host alone. */
async function asListed(name: string, listed: readonly string[]): Promise<string> {
  const hostOf = async (each: string) => (await Ssh.to(each)).hostName
  const [host, ...hosts] = await Promise.all([name, ...listed].map(hostOf))
  const same = listed.filter((_, i) => hosts[i] === host)
  return same.length === 1 && !listed.includes(name) ? same[0]! : name
}

/** Undefined: an earlier run has taken the machine out. */
async function leavingOf(
  old: string,
  successor: string | undefined,
  listed: readonly string[],
  machines: readonly Machine[],
  factsOf: (destination: string) => Promise<Facts>,
): Promise<Leaving | undefined> {
  const pending = pendingOf(machines)
  const isPending = pending && pending.successor === successor
  if (isPending && (await asListed(old, [pending.old])) === pending.old) return undefined
  if (!listed.includes(old))
    throw refusal([`the project has no machine ${old}; it has ${listed.join(', ') || 'none'}`])
  if (old !== successor && listed.includes(successor!))
    throw refusal([`${successor} is a machine of the cluster already; name a bare machine`])
  const leaving = { old, successor, addresses: await addressesOf((await Ssh.to(old)).hostName) }
  if (old === successor) return leaving
  const cluster = machines.find((each) => each.destination !== successor)?.facts.cluster
  return factsOf(old).then(
    (facts) => ({
      ...leaving,
      facts: facts.cluster === cluster && facts.units.length > 0 ? facts : undefined,
    }),
    (error: AriesError) => {
      if (error.code !== 'ARIES_E_SSH') throw error
      return { ...leaving, silence: error.message }
    },
  )
}

/** Only a plan without a refusal tells what else has to be tested on the machines. */
async function checkedPlan(request: Request, run: Run, situation: Situation): Promise<Plan> {
  let plan = planWithChange(situation)
  const { layout } = plan
  if (layout && isAlone(layout) && !layout.machines[0]!.facts.shared.isMoving) {
    await run(layout.machines[0]!.destination, 'aries check-growth -- "$@"', {
      args: request.localVariables,
    }).catch(({ message }: Error) => {
      throw refusal(message.split('\n'))
    })
  }
  if (layout && layout.candidates.length > 0) {
    request.onProgress('testing each pair of machines')
    plan = planWithChange({ ...situation, links: await testLinks(layout.candidates, run) })
  }
  if (plan.refusals.length > 0) throw refusal(plan.refusals)
  const questions = [...(plan.questions ?? [])]
  for (const { machines, script, args, judge } of plan.inquiries ?? []) {
    const outputs = await Promise.all(machines.map((each) => run(each, script, { args })))
    const verdict = judge(outputs.map((output) => output.trim()))
    if (verdict.refusal) throw refusal([verdict.refusal])
    if (verdict.question) questions.push(verdict.question)
  }
  if (request.isDryRun) return { ...plan, warnings: [...plan.warnings, ...questions] }
  if (questions.length > 0 && !(await request.confirm(`${questions.join('\n')} Give it up?`)))
    throw refusal([])
  return plan
}

function readProject(file: string): Project {
  const config = { file, text: readTextSync(file) }
  const mapFile = resolve(dirname(file), String(settingsOf(config).map ?? 'cluster.yaml'))
  // Set-up cuts the generated file to one node, and so writes it.
  return {
    config,
    map: { file: mapFile, text: existsSync(mapFile) ? readTextSync(mapFile) : GENERATED_MAP },
  }
}

async function addressesOf(name: string): Promise<string[]> {
  return (await lookup(name, { all: true }).catch(() => [])).map(({ address }) => address)
}

function urlsOf(config: ProjectFile, host: string): string[] {
  const settings = settingsOf(config)
  const plain = (settings.listeners ?? []).flatMap((each) => {
    const address = each.http !== undefined && each.tls === undefined && addressOf(each)
    return address && isWildcard(address.host)
      ? [`http://${formatAddress(host, address.port)}`]
      : []
  })
  return [...domainsOf(settings).map((domain) => `https://${domain}`), ...plain].map(
    (url) => new URL(url).href,
  )
}

async function carryOut(
  step: PlannedStep,
  ssh: Ssh,
  onLine: (line: string) => void,
  input?: Readable | string,
): Promise<void> {
  if ('write' in step) replaceFile(step.write)
  else if ('script' in step)
    await runScript(ssh, step.script, { args: step.args, onLine, ...(input && { input }) })
  else {
    const root = (script: string, input?: Readable) =>
      runScript(ssh, script, input ? { input } : {})
    await assembleAries(root, step.install, onLine)
    if (step.check !== undefined) {
      await root(step.check).catch(async ({ message }: Error) => {
        await discardAssembled(root)
        throw new Error(
          `it would not start on this machine, so the installed Aries stays:\n${message}`,
        )
      })
    }
    onLine('installing the package, as soon as apt is free')
    await installAssembled(root)
  }
}

async function runScript(
  ssh: Ssh,
  script: string,
  {
    args = [],
    ...options
  }: { args?: readonly string[]; input?: Readable | string; onLine?: (line: string) => void },
): Promise<string> {
  const whole = `set -e; umask 022; export LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin\n${LOCK}\n${script}`
  const { code, stdout, stderr } = await ssh.run(['sh', '-c', whole, 'sh', ...args], {
    as: 'root',
    ...options,
  })
  if (code === 0) return stdout
  throw new AriesError('ARIES_E_SETUP_FAILED', stderr.trim() || `its script has ended with ${code}`)
}

function replaceFile({ file, text }: ProjectFile): void {
  const target = existsSync(file) ? realpathSync(file) : file
  const mode = statSync(target, { throwIfNoEntry: false })?.mode ?? 0o644
  writeFileSync(`${target}.new`, text, { mode, flush: true })
  renameSync(`${target}.new`, target)
}

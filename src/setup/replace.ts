/**
 * The plan that gives a machine up. It is the usual plan of the cluster as it will be, with steps around it. Those
 * before `change.json` can be repeated with the same command. From there on, that file tells what is left to do.
 */
import { formatFile } from '../config/text/problems.ts'
import type { Change, Store } from './cluster-facts.ts'
import { on } from './cluster-plan.ts'
import { membersOf, virtualIpsOf, withChange } from './cluster-project.ts'
import { serveStep } from './cluster-steps.ts'
import { candidatesOf, staleRefusals } from './layout.ts'
import { chooseHosts, linkRefusals } from './links.ts'
import { type Plan, planOf, projectSteps, refusedPlan } from './plan.ts'
import { destinationsOf, mapOf, settingsOf } from './project.ts'
import * as steps from './replace-steps.ts'
import type { Leaving, Machine, PlannedStep, Situation } from './situation.ts'
import { noteStoreStep, rolesOf, standbyStep } from './store-steps.ts'

/** They come first, so that the cluster lacks a living machine only briefly. */
const PREPARATIONS = ['mark', 'passwords', 'install', 'key', 'configure', 'postgres-packages']

/** What only the machines can tell. `judge` turns the outputs of the script into refusals and questions. */
export interface Inquiry {
  readonly machines: readonly string[]
  readonly script: string
  readonly args: readonly string[]
  readonly judge: (outputs: string[]) => { refusal?: string | false; question?: string | false }
}

export type ChangePlan = Plan & { inquiries?: readonly Inquiry[]; questions?: readonly string[] }

export const pendingOf = (machines: readonly Machine[]): Change | undefined =>
  machines.map(({ facts }) => facts.shared.change).find(Boolean)

function storeAfter(store: Store, { host, heir = host }: Change): Store {
  const { monitor, servers } = store
  const next = (each: string): string => (each === host ? heir : each)
  return monitor && servers
    ? { ...store, monitor: next(monitor), servers: servers.map(next) }
    : store
}

const isKeeper = (store: Store, host: string): boolean =>
  rolesOf(store).some(([, each]) => each === host)

export function planWithChange(situation: Situation): ChangePlan {
  const { project, machines, leaving } = situation
  const pending = pendingOf(machines)
  if (!pending && !leaving) return planOf(situation)
  const refused = (...refusals: string[]) => refusedPlan(project, refusals)
  const staying = machines.filter(({ destination }) => destination !== leaving?.successor)
  const noted = [...staying, ...machines].find(({ facts }) => facts.shared.store)?.facts.shared
    .store
  if (!noted || staying.length === 0)
    return refused(
      'the cluster has no other machine to take over; restore a backup onto a bare machine with --restore',
    )
  const store = pending ? storeAfter(noted, pending) : noted
  if (!leaving) {
    const { old, successor } = pending!
    const wanted = destinationsOf(settingsOf(withChange(project, pending!).config))
    return String(wanted) === String(machines.map(({ destination }) => destination))
      ? changePlan(situation, store, pending!)
      : refused(
          `first finish \`aries setup ${successor ? `--replace ${old} ${successor}` : `--remove ${old}`}\``,
        )
  }

  const map = mapOf(project.map)
  const { old, successor } = leaving
  const hosts = [...new Set(membersOf(map).map(({ host }) => host))]
  const [host, ...more] = hosts.filter((each) => !machineAt(staying, each))
  if (host === undefined || more.length > 0)
    return refused(
      `${formatFile(project.map.file)} must have the members of each machine in \`ssh\`, and no others; get the files that set-up has changed from your repository`,
    )
  const at = machines.findIndex(({ destination }) => destination === successor)
  if (at >= 0 && machines[at]!.facts.units.length > 0)
    return refused(`${successor}: it has members already; name a bare machine`)
  const candidates = at < 0 ? [] : candidatesOf(situation, project)
  if (at >= 0 && candidates[at]!.hosts.length === 0)
    return refused(`${successor}: it has no IPv4 address of its own`)
  const chosen = chooseHosts(candidates, situation.links)
  const broken = situation.links ? linkRefusals(candidates, chosen, situation.links) : []
  if (broken.length > 0) return refused(...broken)
  const heir = chosen[at] ?? hosts.find((each) => !isKeeper(store, each) && isKeeper(store, host))
  if (heir === undefined && isKeeper(store, host))
    return refused(
      `the store needs three machines, since two cannot tell the other's death from a cut cable; use \`--replace ${old} NEW\`, or add a machine first`,
    )

  // This change takes the place of an unfinished one, whose servers may still lack a monitor.
  const hadMonitor = store.monitor === host || pending?.hadMonitor === true
  const change = { old, successor, host, heir, hadMonitor }
  const nodes = map.nodes.filter((each) => each.host === host).map(({ id }) => id)
  const plan = changePlan(situation, storeAfter(store, change), change, [
    ...(leaving.facts ? [{ ...steps.retireStep(), machine: old }] : []),
    ...storeExitSteps(staying, store, host),
  ])
  return {
    ...plan,
    layout: plan.layout && { ...plan.layout, candidates },
    warnings: [
      ...plan.warnings,
      ...(leaving.silence ? [`${old} counts as dead: ${leaving.silence}`] : []),
    ],
    inquiries: [...writesInquiry(staying, store, host), ...pinsInquiry(staying, leaving, nodes)],
    questions: domainQuestions(situation, leaving),
  }
}

const machineAt = (machines: readonly Machine[], host: string | undefined): Machine | undefined =>
  machines.find(({ facts }) => facts.addresses.includes(host!))

const namesAt = (machines: readonly Machine[], hosts: readonly (string | undefined)[]): string[] =>
  hosts.flatMap((host) => machineAt(machines, host)?.destination ?? [])

function storeExitSteps(staying: readonly Machine[], store: Store, host: string): PlannedStep[] {
  const { monitor, servers = [] } = store
  const each = (hosts: readonly (string | undefined)[], step: PlannedStep): PlannedStep[] =>
    namesAt(staying, hosts).map((machine) => ({ ...step, machine }))
  if (host === monitor)
    return (['standby', 'primary'] as const).flatMap((role) =>
      each(servers, steps.leaveMonitorStep(role)),
    )
  const stays = servers.find((other) => other !== host)
  return servers.includes(host) ? each([monitor], steps.dropServerStep(host, stays!)) : []
}

/** `exit`: the steps that take the old machine out, unless an earlier run has done that. */
function changePlan(
  situation: Situation,
  store: Store,
  change: Change,
  exit: readonly PlannedStep[] = [],
): Plan {
  const project = withChange(situation.project, change)
  // The change raises the epoch, which would hide that the project was behind.
  const stale = staleRefusals(situation.machines, situation.project, project.map)
  if (stale.length > 0) return refusedPlan(situation.project, stale)
  const plan = planOf({
    ...situation,
    project,
    heir: change.heir,
    machines: situation.machines.map(({ facts, ...machine }) => ({
      ...machine,
      facts: { ...facts, shared: { ...facts.shared, store: facts.shared.store && store } },
    })),
  })
  if (!plan.layout) return plan
  const { machines } = plan.layout
  const usual = plan.steps.filter(({ name }) => !['project', 'standby', 'serve'].includes(name))
  const heir = machines.find(({ host }) => host === change.heir)?.destination
  const early = usual.filter(({ name, machine }) => machine === heir && PREPARATIONS.includes(name))
  const rest = usual.filter((step) => !early.includes(step))
  const joinAt = rest.findLastIndex(({ name }) => name === 'postgres') + 1
  const keepers = machines.filter(({ host }) => isKeeper(store, host))
  const monitor = keepers.filter(({ host }) => host === store.monitor)
  const servers = keepers.filter(({ host }) => host !== store.monitor)
  const hasRelease = machines.some(({ facts }) => facts.hasRelease)
  const members = membersOf(mapOf(project.map))
  const late = rest.filter(({ name }) => name === 'virtual-ip')
  const ifShipped = keepers.length > 0 ? machines : []
  return {
    ...plan,
    warnings: [
      ...plan.warnings,
      `${change.old} keeps its files, so delete that machine. If others may have read them, change the secrets among your variables${keepers.length > 0 ? '' : ", and the store's password, also in /etc/aries/store.password of each machine"}`,
    ],
    steps: [
      ...early,
      ...exit,
      ...on(machines, () => steps.noteChangeStep(change)),
      ...projectSteps(situation.project, plan.project),
      ...on(machines, () => noteStoreStep(store)),
      ...rest.slice(0, joinAt),
      ...(['primary', 'standby'] as const).flatMap((role) =>
        on(servers, () => change.hadMonitor && steps.joinMonitorStep(role, store.monitor!)),
      ),
      ...rest.slice(joinAt).filter((step) => !late.includes(step)),
      ...on(
        machines,
        ({ host }) => hasRelease && serveStep(members.filter((each) => each.host === host)),
      ),
      ...on(ifShipped, steps.offerPasswordStep),
      // Only the primary can change them, and a failover may come between the two servers.
      ...on([...servers, ...servers.slice(0, 1), ...monitor], ({ host }) =>
        steps.setPasswordsStep(host, store),
      ),
      ...on(ifShipped, steps.keepPasswordsStep),
      ...(hasRelease
        ? on(machines.slice(0, 1), steps.rotateKeyStep)
        : on(machines, steps.swapKeyStep)),
      ...on(monitor, standbyStep),
      ...late,
      ...on(machines, steps.endChangeStep),
    ],
  }
}

function writesInquiry(staying: readonly Machine[], store: Store, host: string): Inquiry[] {
  const { monitor, servers = [] } = store
  const way =
    'wait until `aries status` has no warning about the store, or bring the machine back; else restore a backup'
  if (host === monitor)
    return [
      {
        machines: namesAt(staying, servers),
        script: steps.ROLE_QUERY,
        args: [],
        judge: (roles) => ({
          refusal:
            roles.toSorted().join() !== 'f,t' &&
            `the store does not have one primary and one standby that run, and only its monitor knows which has all acknowledged writes; ${way}`,
        }),
      },
    ]
  if (!servers.includes(host)) return []
  const stays = servers.find((each) => each !== host)!
  return [
    {
      machines: namesAt(staying, [monitor]),
      script: steps.HAS_ALL_WRITES,
      args: [host, stays],
      judge: ([answer]) => ({
        refusal:
          answer !== 't' &&
          `the store's server at ${stays} does not run, or may lack acknowledged writes that only ${host} has; ${way}, or accept the loss: docs/reference/postgresql.md#a-server-that-will-not-return`,
      }),
    },
  ]
}

function pinsInquiry(
  staying: readonly Machine[],
  { old, successor }: Leaving,
  nodes: string[],
): Inquiry[] {
  const serving = staying.filter(({ facts }) => facts.hasRelease).slice(0, 1)
  return serving.map(({ destination }) => ({
    machines: [destination],
    script: 'aries list-pinned -- "$@"',
    args: nodes,
    judge: ([lines]) => {
      if (!lines) return {}
      const words = `${old} has ${lines.replaceAll('\n', ' and ')}, by \`pin\``
      return successor
        ? { question: `${words}. Its files there are not copied to ${successor}.` }
        : { refusal: `${words}; pin it to another node, and push` }
    },
  }))
}

function domainQuestions(
  { project, dns }: Situation,
  { old, facts, addresses }: Leaving,
): string[] {
  if (!facts) return []
  const virtual = virtualIpsOf(mapOf(project.map))
  const own = [...addresses, ...facts.addresses].filter((each) => !virtual.includes(each))
  return [...dns]
    .filter(([, found]) => found.some((each) => own.includes(each)))
    .map(
      ([domain]) =>
        `${domain} still leads to ${old}, so clients that try only that record will fail.`,
    )
}

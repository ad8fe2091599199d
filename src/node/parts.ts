import { FinishTime } from '../base/finish-time.ts'
import type { WorkerId } from '../base/identity.ts'
import { rendezvous } from '../base/rendezvous.ts'
import { WARM_UP_MS_MAX, warmsUp } from '../base/warm-up.ts'
import { hasStandby, longestTurnMs, mayStandBy } from '../config/classes.ts'
import { machineAt } from '../config/linked-folders.ts'
import type { Config } from '../config/schema.ts'
import { bindOf, portsOf } from '../config/text/places.ts'
import { ForcedOut } from '../gossip/forced-out.ts'
import type { KnownMember } from '../gossip/types.ts'
import { listKeys } from '../host/calls/key-lists.ts'
import { STARVED_STRETCH } from '../placement/limits.ts'
import { isBusy } from '../placement/pacing.ts'
import { knock, untilAnswer } from '../programs/knocking.ts'
import type { StoreTrouble } from '../store/store.ts'
import { delayOf } from '../wire/copies.ts'
import type { SlowTurns } from '../wire/slow-turns.ts'
import type { Tally } from '../wire/trial.ts'
import { Admission } from './admission.ts'
import { Applications } from './applications.ts'
import { AutoCopies } from './commands/auto-copies.ts'
import { Claimant } from './commands/claimant.ts'
import { Copies } from './commands/copies.ts'
import { CopyLoads } from './commands/copy-loads.ts'
import { RelayProcess } from './commands/relay-process.ts'
import { Deploy } from './deploy/deploy.ts'
import { FailedTurns } from './deploy/failed-turns.ts'
import { SlowTurnHistory } from './deploy/hanging.ts'
import { NewerCode } from './deploy/newer-code.ts'
import { PinGuard } from './deploy/pin-guard.ts'
import { Runs } from './deploy/runs.ts'
import { Drain } from './drain.ts'
import type { NodeDeps, NodeInit } from './init.ts'
import { CommandRuns } from './jobs/command-runs.ts'
import { Jobs } from './jobs/jobs.ts'
import { CpuWait } from './load/cpu-wait.ts'
import { LoadReporter } from './load/load-reporter.ts'
import { MemoryGuard } from './load/memory-guard.ts'
import { AlarmScan, RELEASED } from './ownership/alarm-scan.ts'
import { ForcedDrain } from './ownership/forced-drain.ts'
import { Lease } from './ownership/lease.ts'
import { LeaseHeartbeat } from './ownership/lease-heartbeat.ts'
import { Ownership } from './ownership/ownership.ts'
import { Recovery } from './ownership/recovery.ts'
import { MOVED_SLEEPERS_MAX, Releases } from './ownership/releases.ts'
import { ScheduledWorkers } from './ownership/scheduled-workers.ts'
import { StoreHealth } from './ownership/store-health.ts'
import { StoreOutage } from './ownership/store-outage.ts'
import { Takeover } from './ownership/takeover.ts'
import { WriteTest } from './ownership/write-test.ts'
import { Affinities, UnreportedWorkers } from './placement/affinities.ts'
import { Balancer } from './placement/balancer.ts'
import { Gate } from './placement/gate.ts'
import { HostBalancer } from './placement/host-balancer.ts'
import { HostScaler } from './placement/host-scaler.ts'
import { Mover } from './placement/mover.ts'
import type { Pacing } from './placement/pacer.ts'
import { Placer } from './placement/placer.ts'
import { PrintedLines } from './printed-lines.ts'
import { Children } from './processes/children.ts'
import { storeConnectionsOf } from './processes/host-room.ts'
import { HostWatch } from './processes/host-watch.ts'
import { OpenWorkers } from './processes/open-workers.ts'
import { SharedTasks } from './processes/shared-tasks.ts'
import { MoveWaits } from './running-work/move-waits.ts'
import { OldProcesses } from './running-work/old-processes.ts'
import { RunningWork } from './running-work/running-work.ts'
import { SickLeave } from './sick-leave.ts'
import { WorkerTracker } from './worker-tracker.ts'

/**
 * How long a node loads its modules while no work needs it. An empty node is the cheapest, so with too little time most new
 * work would wait for its modules, which take half a minute on full cores. A module that hangs delays the start by this time.
 */
const UNHURRIED_WARM_UP_MS = 60_000

/** The moves of a sick node mostly wait, so more of them at a time end sooner. */
const SICK_CONCURRENCY_FACTOR = 4

export type NodeParts = ReturnType<typeof nodeParts>

/** Creates the parts of a node and connects them. Nothing runs yet. `config`: the configuration in force. */
export function nodeParts(
  deps: NodeDeps,
  init: NodeInit,
  config: () => Config,
  readFiles: () => Promise<void>,
) {
  const { member, images, store, storeCheck, log, world } = deps
  const { gossip, tokens, peers, config: started } = member
  const { entry } = init
  const node = entry.id
  const classes = (): Config['classes'] => config().classes
  const incarnation = (): number => lease.incarnation

  const open = new OpenWorkers((host, isOpen, id) => {
    hosts.workerOpenedOrClosed(host, isOpen)
    if (isOpen) load.workerArrived(id.class)
  })
  const unreportedWorkers = new UnreportedWorkers((id) => gossip.member(id)?.load)
  const affinities = new Affinities(
    { membership: gossip, store, open, unreportedWorkers, clock: world.clock },
    { node, config },
  )
  const gate = new Gate({
    membership: gossip,
    unreportedWorkers,
    doubtOf: (id, name, workers) =>
      member.sickWatch.checkup.doubtOf(id, world.clock.nowMs(), name, workers),
    // To a node that is starved of CPU time, any path seems slow, and only moves help its workers.
    isPathSlow: (id): boolean =>
      load.stretch < STARVED_STRETCH && member.sickWatch.checkup.isPathSlow(id),
    onlyWarns: () => config().sickMembers === 'warn',
    clock: world.clock,
  })
  const placer = new Placer(
    { membership: gossip, gate, affinities, unreportedWorkers, world },
    {
      node,
      candidates: () => config().placement.candidates,
      mayStandBy: (name, on) => mayStandBy(classes().get(name), on),
    },
  )
  const admission = new Admission(
    { gossip, open, storeCheck },
    { node, classes, incarnation, classRefusal: (id) => affinities.refusal(id) },
  )

  const writeTest = new WriteTest({ store, log: log.child({ component: 'store' }), world })
  const onStoreTrouble = (trouble: StoreTrouble): void => {
    if (trouble === 'went-back') lease.storeWentBack()
    else void writeTest.run()
  }
  store.onTrouble?.(onStoreTrouble)
  const printed = new PrintedLines(world.clock.wallMs())
  const otherWithPool = (): string | undefined =>
    gossip
      .members()
      .find(({ id, state, meta }) => id !== node && state === 'alive' && meta.poolPort > 0)?.id
  const sharedTasks = new SharedTasks({ images, peers, config })
  // A node that is still warming up has a port, but reports no load.
  const othersTakeWorkers = (): boolean =>
    placer.standbyHosts().some((other) => gossip.member(other.node)?.load) &&
    [...config().classes.values()].every(({ pin, perNodeMax }) => !pin && perNodeMax === undefined)
  const mayWarmUp = warmsUp() && !init.isDev
  const failedTurns = new FailedTurns(world.clock)
  const onTurns = (generation: number, tallies: readonly Tally[]): void => {
    failedTurns.add(generation, tallies)
    runs.addTurns(generation, tallies)
  }
  const slowTurns = new SlowTurnHistory()
  const onSlowTurns = (generation: number, reports: readonly SlowTurns[]): void => {
    slowTurns.add(generation, reports, world.clock.nowMs())
    for (const worker of reports.flatMap(({ aborted }) => aborted))
      log.warn({ worker }, 'a turn was aborted, because its class hangs or a command has --force')
  }
  const children: Children = new Children(
    {
      images,
      log,
      world,
      onTurns,
      onSlowTurns,
      onCut: (count, why) => runningWork.onCut(count, why),
    },
    {
      entry,
      started,
      config,
      incarnation: () => lease.keptIncarnation,
      tokens,
      poolWarmUpMs: () => {
        if (!mayWarmUp || config().tasks.size === 0 || otherWithPool() === undefined) return 0
        return othersTakeWorkers() ? UNHURRIED_WARM_UP_MS : WARM_UP_MS_MAX
      },
      learnSharing: (pool) => sharedTasks.learn(pool, otherWithPool()),
      hostWarmUpMs: () => (mayWarmUp && othersTakeWorkers() ? UNHURRIED_WARM_UP_MS : 0),
      mayClaim: () => admission.acceptsAll && gate.standingOf(node).grade === 'good',
      drawingTrial: () => runs.drawingTrial,
      isDev: init.isDev,
    },
    {
      changed: () => member.announcePorts(children.ports),
      down: (host, _how, ranMs) => {
        if (host.crashed) sickLeave.excuse()
        tracker.onHostEnded(host, ranMs)
        if (host.crashed && hosts.applicationOf(host)) scheduled.reopen(host.onlyWorker!)
      },
      sampled: (host, samples) => sickLeave.onSamples(host, samples),
      resolve: (id, suspect) => applications.resolve(id, suspect),
      list: (page) => listKeys({ store, classes: classes() }, page),
      printed: (lines) => printed.add(lines),
      reserve: (host, id, from, stateBytes) => {
        balancer.coming(id, from)
        const refusal = admission.reserve(host, id, stateBytes)
        // The host asks the same for a standby, which takes no place.
        if (!refusal && host.isArriving(id)) affinities.accepted(id, () => host.isArriving(id))
        return refusal
      },
      arrived: (host, id, epoch) => open.opened(host, id, epoch),
      claimed: (host, workers) => tracker.onWorkersClaimed(host, workers),
      gone: (host, id, owner, why) => tracker.onWorkerLeft(host, id, owner, why),
      storeTrouble: onStoreTrouble,
    },
  )
  const relay = new RelayProcess({
    log,
    world,
    copies: {
      place: { host: bindOf(entry), ports: portsOf(entry.ports) },
      tokens: () => tokens.current,
      onPrinted: (lines) => printed.add(lines),
    },
  })
  member.onTokens = async () => {
    await Promise.all([children.setTokens(tokens.current), relay.setTokens(tokens.current)])
  }
  const { hosts, pools } = children
  const { clock } = world
  const finishTime = new FinishTime(clock, () => config().finishTimeoutMs)
  const isPressed = (): boolean =>
    memory.note !== undefined || sickLeave.isOut || admission.stopping
  const waits: MoveWaits = new MoveWaits({ open, clock, finishTime, isPressed })
  const pacing: Pacing = {
    isBusy: (other = node) =>
      [node, other].flatMap((id) => gossip.member(id)?.load ?? []).some(isBusy),
    isOn: () => mayWarmUp && !isPressed(),
    onCrowding: () => sickLeave.excuse(),
  }
  const lease: Lease = new Lease(
    { store, log: log.child({ component: 'lease' }), world },
    { node, leaseMs: started.host.leaseMs },
    {
      onLeaseExtended: (leftMs) => relay.extendLease(leftMs),
      onLeaseGranted: (newIncarnation) => {
        gossip.setMeta({ incarnation: newIncarnation })
        // Workers that a host process holds under an older incarnation are void.
        open.clear()
        hosts.renew(newIncarnation)
        jobs.onLeaseGranted()
        scheduled.openAll()
      },
      onLeasePaused: () => {
        jobs.onLeaseLost()
        ownership.onLeaseLost()
        void outage.watch()
      },
      onLeaseResumed: () => {
        leaseHeartbeat.onLeaseResumed()
        // Nodes that died during the outage could not be evicted.
        for (const { id, role, state } of gossip.members()) {
          if (role === 'node' && state === 'unreachable') evictUnreachable(id)
        }
      },
      onLeaseLost: () => {
        // The hosts must not acknowledge anything any more.
        hosts.tellAll('fenced')
        jobs.onLeaseLost()
        open.clear()
        gossip.setMeta({ incarnation: 0 })
        ownership.onLeaseLost()
      },
      onLeaseRevoked: () => admission.set({ draining: true }),
      onNodeReplaced: init.onNodeReplaced,
    },
  )
  const machineOf = (id: string): string => machineAt(gossip.member(id)?.host ?? id)
  const copyLoads: CopyLoads = new CopyLoads(
    {
      usageOf: (id) => relay.usageOf(id),
      machine: () => load.machine,
      speed: () => load.speed,
      machineOf,
      drainingNodes: () => gossip.members().flatMap(({ id, meta }) => (meta.draining ? id : [])),
      isCalm: () => lease.incarnation !== 0 && !storeHealth.isFailing && !deploy.running,
      clock,
    },
    node,
  )
  const claimant: Claimant = new Claimant(
    {
      store,
      lease,
      relay,
      candidates: () => placer.candidates().filter(({ id }) => placer.exclusion(id) === undefined),
      machineOf,
      loads: copyLoads,
      log,
      world,
    },
    node,
  )
  const otherNameOf = (name: string) => copies.all.findLast((code) => code.name === name)?.otherName
  const copies: Copies = new Copies(
    {
      runner: new PinGuard({ runner: claimant, peers, member, clock }, { node, otherNameOf }),
      claimant,
      auto: new AutoCopies({ machine: () => load.machine, knock, clock, log }),
      untilAnswer,
      finishTime,
      clock,
      log,
      onTurns: (generation, tallies) => runs.addTurns(generation, tallies),
      onCut: (count, why) => runningWork.onCut(count, why),
    },
    {
      node,
      isDev: init.isDev,
      config,
      standing: () => {
        if (admission.draining) return 'drained'
        return admission.cordoned || sickLeave.isOut ? 'shunned' : 'good'
      },
      isSick: () => sickLeave.isOut,
    },
  )
  const runningWork: RunningWork = new RunningWork(
    { node, hosts, pools, copies, waits, log, clock, finishTime },
    init.cutResponses ?? 0,
  )
  const isMemoryShort = (): boolean => memory.isMachineFull
  const oldProcesses = new OldProcesses({ hosts, pools, clock, finishTime, isMemoryShort })
  const migrations = () => member.releases?.migrations
  const newerCode = new NewerCode({ hosts, pools, images, store, migrations }, config)
  store.onFailover?.(() => hosts.tellAll('store-failover'))
  const refreshStandbyHosts = (): void => {
    hosts.setStandbyHosts([...classes().values()].some(hasStandby) ? placer.standbyHosts() : [])
  }
  const watch = new HostWatch(
    { hosts, log },
    {
      turnMs: (own, host) =>
        (host.retiring ? hosts.applicationOf(host)?.stopTimeoutMs : undefined) ??
        (own && classes().get(own.class)?.requestTimeoutMs) ??
        (longestTurnMs(classes().values()) || started.host.requestTimeoutMs),
    },
  )
  const load: LoadReporter = new LoadReporter(
    { pools, hosts, gossip, open, log, world },
    {
      speed: entry.speed,
      isDev: init.isDev,
      loops: () => scaler.loops,
      guardMemory: (machine) => memory.round(machine),
      beforeReport: (intervalMs) => {
        watch.round(intervalMs)
        hosts.announceBlocked()
        refreshStandbyHosts()
        hosts.closeSleepers()
        releases.round()
        oldProcesses.round()
        void scaler.fill()
        // The nodes of `aries dev` read the same files, but a reload may come between their deploys.
        if (!init.isDev || deploy.hasDeployed) void deploy.round()
      },
    },
  )

  const storeHealth = new StoreHealth({ lease, writeTest, clock })
  const isStopping = (): boolean => admission.stopping
  const outage = new StoreOutage({ lease, membership: gossip, peers, world, isStopping })
  const leaseHeartbeat = new LeaseHeartbeat({ lease, hosts, gossip, world }, init)
  const mover = new Mover(
    { membership: gossip, open, peers, placer, affinities, log },
    {
      node,
      address: entry.host,
      isIsolated: (id) => hosts.isIsolated(id),
      isAhead: (host) => host.generation > hosts.generation,
      isDeclared: (name) => classes().has(name),
      hostsStartOnDemand: init.isDev,
    },
  )
  const memory: MemoryGuard = new MemoryGuard({
    hosts,
    mover,
    log,
    clock: world.clock,
    isAwaited: () => ownership.memoryWait.isAwaited(world.clock.nowMs()),
    onFilling: () => balancer.roundNow(),
  })
  const ownership: Ownership = new Ownership(
    {
      store,
      membership: gossip,
      peers,
      hosts,
      open,
      placer,
      log: log.child({ component: 'ownership' }),
      world,
    },
    {
      node,
      address: entry.host,
      lease,
      refusal: (id, { isOwned, isReturning }) => {
        // The workers that this incarnation already owns open here while it drains, too.
        const refusal =
          (isOwned || applications.isOpeningForSave(id)
            ? affinities.refusal(id, isOwned)
            : admission.refusalOfNew(id, isReturning)) ?? applications.refusal(id, isOwned)
        if (!refusal) affinities.accepted(id, () => ownership.isOpening(id))
        return refusal
      },
      classes,
      hostWithNewerCode: (id) => newerCode.hostFor(id),
      onNodeEvicted: (dead) => void takeover.run(dead),
    },
  )
  const applications: Applications = new Applications({
    hosts,
    ownership,
    placer,
    peers,
    clock,
    classes,
    isLeaving: () => admission.draining || admission.stopping,
  })
  const tracker: WorkerTracker = new WorkerTracker({
    node,
    open,
    hosts,
    placer,
    affinities,
    admission,
    ownership,
    log,
  })
  const staysAwake = (name: string): boolean => {
    const options = classes().get(name)
    if (options === undefined) return false
    // Only the loaded module shows whether the class is an application. A plain worker merely opens earlier.
    return options.sleepAfterMs === 0 || options.lifecycle === 'stop-first' || hasStandby(options)
  }
  const takeover = new Takeover({ store, ownership, placer, log, world, staysAwake })
  const forcedDrain = new ForcedDrain(
    { store, lease, membership: gossip, peers, placer, takeover, log, world },
    node,
  )
  const releases: Releases = new Releases(
    { store, hosts, open, log },
    {
      node,
      incarnation,
      sleepersMax: (host) => {
        // If its deploy stops, no other process can open the states that it has migrated.
        if (host.generation > hosts.generation) return Number.POSITIVE_INFINITY
        if (memory.isShort(host)) return 0
        const fitting = memory.sleepersThatFit(host)
        const share = Math.ceil(started.host.sleepersMax / Math.max(1, hosts.siblings().length))
        const spills = fitting < share && placer.standbyHosts().length > 0
        const sleepersMax = spills ? fitting : share
        // The last node goes on serving its workers while it drains.
        const isDrained =
          (admission.draining || sickLeave.isOut) && placer.standbyHosts().length > 0
        const isEmptied =
          isDrained ||
          host.isEmptying ||
          (deploy.running && host.generation < (hosts.current?.generation ?? 0))
        return isEmptied ? Math.min(sleepersMax, MOVED_SLEEPERS_MAX) : sleepersMax
      },
      inUse: () => [...mover.movingWorkers(), ...ownership.openingWorkers(), ...deploy.held],
      isOpening: (id) => ownership.isOpening(id),
    },
  )
  const scanDeps = { store, ownership, open, log: log.child({ component: 'alarms' }), world }
  const scanInit = {
    classes: () => classes().keys(),
    mayScan: () => storeHealth.state !== 'away',
  }
  const alarmScans = [
    new AlarmScan(scanDeps, scanInit),
    new AlarmScan(scanDeps, scanInit, RELEASED),
  ]
  const scheduled = new ScheduledWorkers({ ownership, log, world })

  const jobs: Jobs = new Jobs(
    { store, relay, membership: gossip, placer, peers, log, world },
    {
      node,
      config: started,
      variables: () => (commandRuns.acceptedConfig() ?? config()).variables,
      incarnation,
      jobStarted: (cpu) => load.jobStarted(cpu),
      acceptsJobs: () => admission.refusal() === undefined && !admission.isSick,
    },
  )
  const commandRuns = new CommandRuns(
    {
      table: jobs.table,
      own: jobs.own,
      store,
      relay,
      membership: gossip,
      placer,
      peers,
      finishTime,
      log,
      world,
    },
    {
      node,
      isDev: init.isDev,
      incarnation,
      currentConfig: config,
      acceptedRelease: () => migrations()?.accepted,
      acceptedVariables: () => migrations()?.acceptedVariables,
      refusal: () => admission.refusal(),
      evictIfDead: async (run) => lease.isSteady && ownership.evictions.hasDied(run),
    },
  )
  const concurrency = (): number => config().move.concurrency
  const drainDeps = { open, placer, mover, applications, log, world }
  const drainInit = { node, concurrency, workOf: (id: WorkerId) => balancer.workOf(id) }
  const drain = new Drain({ ...drainDeps, jobs, waits, pacing }, drainInit)
  const sickDrain = new Drain(
    { ...drainDeps, jobs: { drain: async () => [] } },
    { ...drainInit, concurrency: () => SICK_CONCURRENCY_FACTOR * concurrency() },
  )
  const sickLeave: SickLeave = new SickLeave(
    {
      watch: member.sickWatch,
      admission,
      drain: sickDrain,
      hosts,
      pools,
      open,
      placer,
      load,
      lease,
      store,
      storeHealth,
      clock: world.clock,
    },
    {
      node,
      config,
      isChangingCode: () => deploy.running && !runs.isSteady,
      memoryDoubt: () => memory.doubt,
    },
  )
  const isLeaving = (): boolean => admission.draining || admission.stopping || sickLeave.isOut
  const moving = {
    concurrency,
    // No other node would open a worker whose class is no longer declared.
    classStays: (name: string): boolean => classes().get(name)?.stay ?? true,
    isPaused: (): boolean => isLeaving() || deploy.running || storeHealth.isFailing,
    isStoreFit: (): Promise<boolean> => storeHealth.takesOptionalMove(load.stretch),
  }
  const hostBalancer = new HostBalancer(
    { hosts, open, mover, world },
    { ...moving, hysteresis: () => config().placement.hysteresis },
  )
  const scaler: HostScaler = new HostScaler(
    { hosts, open, mover, releases, cpuWait: new CpuWait(world), log, world },
    {
      ...moving,
      isAuto: started.host.processes === 'auto',
      load: () => load.own,
      resources: async () => ({
        connections: await store.connectionRoom?.(storeConnectionsOf(hosts.max)),
        memory: memory.machine,
        ports: portsOf(entry.ports),
        listening: {
          all: children.infos.length + Number(relay.port !== 0),
          shared: hosts.ports.length,
        },
      }),
    },
  )
  const hasStoreTrouble = (): boolean => storeHealth.isFailing
  const deploy: Deploy = new Deploy(
    {
      hosts,
      pools,
      copies,
      images,
      open,
      mover,
      ownership,
      releases,
      scaler,
      store,
      member,
      failedTurns,
      slowTurns,
      peers,
      newerCode,
      migrations,
      waits,
      pacing,
      departures: () => mover.counts.done + releases.count,
      hasStoreTrouble,
      log,
      world,
    },
    { node, config },
  )
  const runs: Runs = new Runs(
    { hosts, pools, open, mover, releases, slowTurns, pacing, deploy, peers, member, log, world },
    {
      node,
      config,
      readFiles,
      hasStoreTrouble,
      isWaiting: () => waits.isWaiting || copies.isWaiting,
      copyDelay: () => delayOf(copies.infos),
    },
  )
  const balancer = new Balancer(
    { placer, gate, mover, hosts, affinities, copyLoads, world },
    {
      node,
      speed: () => load.speed,
      limits: () => config().placement,
      load: () => load.own,
      memoryBytesAim: () => memory.bytesAim,
      stretch: () => load.stretch,
      ...moving,
      isPaused: () => isLeaving() || lease.incarnation === 0,
      onlyUshers: () => deploy.running,
      finishTimeoutMs: () => finishTime.settingMs,
      beforeRound: () => {
        scaler.round()
        hostBalancer.round()
      },
    },
  )

  const recovery = new Recovery(
    { store, ownership, open, hosts, peers, placer, scheduled },
    { node, incarnation, refusal: () => admission.refusal() },
  )
  const evictUnreachable = (id: string): void => {
    ownership.evictions.evictUnreachable(id).catch((error: unknown) => {
      const hint = 'the workers of this failed node are not taken over yet; check the store'
      if (!admission.stopping) log.error({ err: error, node: id, hint }, 'could not evict')
    })
  }
  /** One node gives new owners to the workers that no request asks for. */
  const takeOverFromSick = ({ id, meta }: KnownMember): void => {
    const well = [node, ...placer.standbyHosts().map((host) => host.node)]
    if (rendezvous(id, well, (each) => each) !== node) return
    // Its new incarnation has ended the old one.
    if (meta.incarnation !== 0) void takeover.run(id)
    else {
      ownership.evictions.evictResigned(id).catch((error: unknown) => {
        log.warn(
          { err: error, node: id },
          'a sick node has given up its workers, but this node could not record that in the store, so they are not taken over yet; check the store',
        )
      })
    }
  }
  const forcedOut = new ForcedOut()
  gossip.onChange(({ member: other, before }) => {
    refreshStandbyHosts()
    const { evictions } = ownership
    const { id, role, state } = other
    if (role !== 'node') return
    evictions.incarnationAnnounced(other)
    if (forcedOut.onChange(other) && id !== node) {
      // Calls must not go on waiting for its hosts, which may be behind a bad link.
      children.setDead(id, true)
      children.setDead(id, state === 'unreachable')
      if (other.meta.sickness === 'out') takeOverFromSick(other)
    }
    if (state === before) return
    children.setDead(id, state === 'unreachable')
    evictions.stateChanged(id, state)
    if (state === 'unreachable') evictUnreachable(id)
  })
  return {
    gossip,
    peers,
    admission,
    applications,
    placer,
    open,
    children,
    sharedTasks,
    copies,
    copyLoads,
    claimant,
    relay,
    storeCheck,
    lease,
    leaseHeartbeat,
    outage,
    writeTest,
    watch,
    mover,
    ownership,
    takeover,
    forcedDrain,
    drain,
    waits,
    runningWork,
    oldProcesses,
    finishTime,
    sickLeave,
    deploy,
    newerCode,
    runs,
    failedTurns,
    slowTurns,
    balancer,
    scaler,
    alarmScans,
    releases,
    memory,
    scheduled,
    jobs,
    commandRuns,
    load,
    printed,
    recovery,
  }
}

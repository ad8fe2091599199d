import { VERSION } from '../base/version.ts'
import { restartNote } from '../config/restart.ts'
import type { Config } from '../config/schema.ts'
import { gossipNotes } from '../gossip/notes.ts'
import { certificateInfo } from '../wire/cluster-keys.ts'
import { linkKind, plainLinkNotes } from '../wire/encryption.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import type { NodeDeps } from './init.ts'
import type { NodeParts } from './parts.ts'

interface NodeFacts {
  readonly id: string
  readonly uptimeMs: number
  readonly config: {
    readonly started: Config
    readonly current: Config
    /** Why a changed configuration was refused. */
    readonly refused: string | undefined
  }
  /** Why the node still waits for the store. */
  readonly waitsFor: string | undefined
}

/** The status of a node: whether it is ready, and notes for the operator. */
export function nodeStatus(parts: NodeParts, deps: NodeDeps, facts: NodeFacts): NodeStatusInfo {
  const { id, uptimeMs, config } = facts
  const { lease, writeTest, children, jobs, watch, admission, tokens } = parts
  const { gossip, clusterKeys } = deps
  return {
    id,
    role: 'node',
    version: VERSION,
    pid: process.pid,
    uptimeMs: Math.round(uptimeMs),
    ready:
      !admission.stopping &&
      !admission.draining &&
      lease.incarnation !== 0 &&
      lease.trouble === undefined &&
      writeTest.refusal === undefined &&
      children.notes.length === 0 &&
      watch.note === undefined &&
      admission.minorityNote() === undefined &&
      admission.otherMapNote() === undefined,
    notes: notesOf(parts, deps, facts),
    mapEpoch: config.current.map.epoch,
    requestsPerSecond: children.requestsPerSecond,
    runningJobs: jobs.counts.running,
    processes: [...children.infos, ...jobs.infos],
    links: linkKind(gossip.members(), tokens),
    ...certificateInfo(clusterKeys),
  }
}

function notesOf(
  { lease, writeTest, children, watch, deploy, admission, tokens }: NodeParts,
  { gossip, clusterKeys }: NodeDeps,
  { id, config, waitsFor }: NodeFacts,
): string[] {
  const minority = admission.minorityNote()
  const notes = [
    config.refused,
    restartNote('node', id, config.started, config.current),
    waitsFor && `it waits for the store: ${waitsFor}`,
    lease.trouble && `the store does not answer: ${lease.trouble}`,
    writeTest.refusal && `the store takes no new data: ${writeTest.refusal}`,
    ...children.notes,
    ...children.unloaded,
    watch.note,
    deploy.note,
    admission.draining && 'draining',
    admission.cordoned && 'cordoned',
    minority && `${minority}: it accepts no new workers and keeps serving its own`,
    ...gossipNotes(gossip.report(), config.current.map),
    ...plainLinkNotes(gossip.members(), tokens),
    ...(clusterKeys?.notes() ?? []),
    // `gossipNotes` names the members.
    admission.otherMapNote() && 'it accepts no new workers until the maps are the same',
  ]
  return notes.filter((note) => typeof note === 'string')
}

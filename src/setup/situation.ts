/** What a plan is made from, and what it consists of. */
import type { Build } from '../packaging/build.ts'
import type { Facts } from './facts.ts'
import type { Link } from './links.ts'
import type { Project } from './project.ts'
import type { Backup } from './restore.ts'
import type { Step } from './steps.ts'

export interface Machine {
  /** As the user has named it to `ssh`. */
  readonly destination: string
  /** The files of the project name it, perhaps with another login or by an alias. */
  readonly isNamed: boolean
  /** Those at which this computer finds it. Behind NAT, the machine does not know them. */
  readonly addresses: readonly string[]
  readonly facts: Facts
}

/** The machine to give up. It is not among the machines of the situation, but its successor is. */
export interface Leaving extends Pick<Machine, 'addresses'> {
  readonly old: string
  readonly successor: string | undefined
  /** Undefined: it is dead, or its address leads to a machine without members. */
  readonly facts?: Facts | undefined
  /** Why it cannot be reached. */
  readonly silence?: string
}

export interface Situation {
  readonly project: Project
  readonly machines: readonly Machine[]
  /** The Aries that runs the command. */
  readonly build: Build
  /** Those to add to the project. */
  readonly domains: readonly string[]
  /** The addresses of all domains of the project. */
  readonly dns: ReadonlyMap<string, readonly string[]>
  readonly mayGoBack: boolean
  /** The one to restore. */
  readonly backup?: Backup | undefined
  /** Of the user's PostgreSQL, without its password. */
  readonly storeUrl?: string | undefined
  /** Those to add to the cluster file. */
  readonly virtualIps?: readonly string[]
  readonly leaving?: Leaving | undefined
  /** The address of the machine that takes over a part of a store which has data. */
  readonly heir?: string | undefined
  /** Absent until the pairs of the `layout` of a first plan are tested. */
  readonly links?: readonly Link[]
}

/** `machine` is absent for a step in the project. */
export type PlannedStep = Step & { readonly machine?: string }

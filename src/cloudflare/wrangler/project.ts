/** The settings of a project for Cloudflare Workers. All paths are absolute. */

import type { Project } from '../../config/project.ts'
import type { AiSettings, BucketSettings } from './remote.ts'
import type { Wrangler } from './schema.ts'
import type { StoreSettings } from './stores.ts'

export interface AssetSettings {
  readonly directory: string
  readonly binding: string | undefined
  readonly html: 'auto-trailing-slash' | 'force-trailing-slash' | 'drop-trailing-slash' | 'none'
  readonly notFound: 'none' | 'single-page-application' | '404-page'
  /** Paths for which the project's `fetch` runs before the assets. `true`: all paths. */
  readonly workerFirst: boolean | readonly string[]
}

export interface BundleSettings {
  readonly main: string | undefined
  readonly rules: NonNullable<Wrangler['rules']>
  readonly alias: Readonly<Record<string, string>>
  readonly define: Readonly<Record<string, string>>
  readonly tsconfig: string | undefined
  readonly jsx: { readonly jsxFactory?: string; readonly jsxFragment?: string }
  readonly keepNames: boolean
}

export interface CloudflareProject extends Project {
  readonly name: string
  /** The export of the main module for each worker class of Durable Objects. */
  readonly classes: Readonly<Record<string, string>>
  /** The worker class of each binding. */
  readonly objects: Readonly<Record<string, string>>
  /** The export of the main module for each binding to this project itself. */
  readonly services: Readonly<
    Record<string, { readonly entrypoint: string; readonly props: object }>
  >
  /** Bindings to products that Aries implements with workers. */
  readonly stores: StoreSettings
  readonly buckets: Readonly<Record<string, BucketSettings>>
  /** The URL of the database of each binding to Hyperdrive. */
  readonly databases: Readonly<Record<string, string>>
  readonly ai: Readonly<Record<string, AiSettings>>
  /** Bindings to Analytics Engine. */
  readonly datasets: readonly string[]
  readonly vars: Readonly<Record<string, unknown>>
  /** The required secrets without a value. None under `aries dev`, where code runs without them, as under wrangler. */
  readonly missingSecrets: readonly string[]
  /** Why the other bindings cannot be used. */
  readonly missing: Readonly<Record<string, string>>
  readonly version: string | undefined
  readonly compatibility: { readonly date: string; readonly flags: readonly string[] }
  readonly assets: AssetSettings | undefined
  readonly bundle: BundleSettings
}

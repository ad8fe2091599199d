/** Runs a project in the process of its test, without a cluster. */
import { configure } from '../../src/cloudflare/index.ts'
import { runProject } from '../../src/cloudflare/project.ts'
import type { CloudflareProject } from '../../src/cloudflare/wrangler/project.ts'
import { storesOf } from '../../src/cloudflare/wrangler/stores.ts'
import { TestWorkers } from '../../src/host/testing/index.ts'
import type { WorkerClass } from '../../src/worker/worker.ts'

type Names = Readonly<Record<string, string>>

/** Bindings: the class or the entrypoint of each. */
interface Bindings {
  readonly objects?: Names
  readonly services?: Names
  /** What the wrangler file says of them. */
  readonly stores?: Parameters<typeof storesOf>[0]
  /** Where the wrangler file would be. */
  readonly folder?: string
  readonly buckets?: CloudflareProject['buckets']
  readonly ai?: CloudflareProject['ai']
  readonly compatibilityFlags?: readonly string[]
}

/** `module`: what the main module of the project exports. */
export function projectHere(
  module: Readonly<Record<string, unknown>>,
  {
    objects = {},
    services = {},
    stores = {},
    folder = '/test',
    buckets = {},
    ai = {},
    compatibilityFlags: flags = [],
  }: Bindings,
): {
  readonly workers: TestWorkers<Record<string, WorkerClass>>
  fetch(request: Request): Promise<Response>
} {
  const classes = Object.fromEntries(Object.values(objects).map((name) => [name, name]))
  const project: CloudflareProject = {
    file: '/test/wrangler.json',
    isBuilt: false,
    name: 'test',
    classes,
    objects,
    services: Object.fromEntries(
      Object.entries(services).map(([binding, entrypoint]) => [binding, { entrypoint, props: {} }]),
    ),
    datasets: [],
    vars: {},
    missing: {},
    missingSecrets: [],
    stores: storesOf(stores, folder),
    buckets,
    databases: {},
    ai,
    version: undefined,
    compatibility: { date: '2026-06-01', flags },
    assets: undefined,
    build: undefined,
    // Nothing is bundled.
    bundle: {} as CloudflareProject['bundle'],
    warnings: [],
    files: [],
  }
  configure(project, {})
  const running = runProject(module)
  const workers = new TestWorkers(running.classes)
  return { workers, fetch: (request) => workers.run(running.task, request) }
}

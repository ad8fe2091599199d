/** A project for Cloudflare Workers, written by a test, in a real cluster. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Test } from 'tap'
import { type ClusterOptions, TestCluster } from './cluster.ts'

const MODULES = fileURLToPath(new URL('../../node_modules', import.meta.url))

/** The files of a project by their path. `wrangler`: what its wrangler file says besides the defaults. */
export interface ProjectFiles {
  readonly wrangler?: Readonly<Record<string, unknown>>
  readonly files: Readonly<Record<string, string | Buffer>>
}

/** Writes the project into a folder of its own. Its main module is `index.ts`. */
export function writeProject({ wrangler = {}, files }: ProjectFiles): string {
  const folder = mkdtempSync(join(tmpdir(), 'aries-project-'))
  // The project has the packages of this checkout, esbuild among them.
  symlinkSync(MODULES, join(folder, 'node_modules'))
  const settings = { name: 'test', main: 'index.ts', compatibility_date: '2026-06-01', ...wrangler }
  for (const [path, text] of Object.entries({
    'wrangler.json': JSON.stringify(settings),
    ...files,
  })) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text)
  }
  return folder
}

/** Bindings of Durable Objects, each named like its class in capitals. */
export function objects(...classes: readonly string[]): Record<string, unknown> {
  const bindings = classes.map((name) => ({ name: name.toUpperCase(), class_name: name }))
  return { durable_objects: { bindings }, migrations: [{ tag: 'v1', new_sqlite_classes: classes }] }
}

/** Runs the project. Requests that the demo's routes do not take go to it. */
export async function startProject(
  t: Test,
  project: ProjectFiles,
  options: ClusterOptions = {},
): Promise<TestCluster> {
  const folder = writeProject(project)
  t.teardown(() => rmSync(folder, { recursive: true }))
  const config = { ...options.config, cloudflare: folder }
  const cluster = await TestCluster.start({ nodes: 2, ...options, config })
  t.teardown(() => cluster.stop())
  return cluster
}

/**
 * Cloudflare Workers as a platform of projects: the only module of this folder that the rest of Aries imports. Each
 * method loads its own code, because fronts only read, the nodes of `aries dev` only bundle, and most commands do
 * neither. The bundle of a project imports the runtime, `index.ts`.
 */
import type { ProjectPlatform } from '../config/project-platform.ts'
import { Problems } from '../config/text/problems.ts'
import type { CloudflareProject } from './wrangler/project.ts'

export const platform: ProjectPlatform = {
  async defaultConfig(file) {
    const { defaultConfig } = await import('./wrangler/default-config.ts')
    return defaultConfig(file)
  },

  async read(source, problems) {
    const { readParts } = await import('./wrangler/project-parts.ts')
    return readParts(source, problems)
  },

  async buildCommand(file, env) {
    const { readProject } = await import('./wrangler/read-project.ts')
    return readProject(file, env, new Problems(file))?.build
  },

  async namedPaths(file, env) {
    const { readProject } = await import('./wrangler/read-project.ts')
    const { files = [], bundle, assets } = readProject(file, env, new Problems(file)) ?? {}
    return [...files, bundle?.main, assets?.directory].filter((each) => each !== undefined)
  },

  async bundle(project: CloudflareProject, problems) {
    const { bundleProject } = await import('./bundle.ts')
    return bundleProject(project, problems)
  },

  async withSettings(text, project: CloudflareProject) {
    const { withSettings } = await import('./bundle.ts')
    return withSettings(text, project)
  },

  async hashOf(text, project: CloudflareProject) {
    const { hashOf } = await import('./bundle.ts')
    return hashOf(text, project)
  },

  async checkFiles({ assets }: CloudflareProject) {
    if (!assets) return []
    const { ruleMistakes } = await import('./assets/folder.ts')
    return ruleMistakes(assets)
  },

  missingPackages(dependencies) {
    // Wrangler and Vite depend on it.
    return ['esbuild', 'wrangler', 'vite'].some((name) => name in dependencies) ? [] : ['esbuild']
  },
}

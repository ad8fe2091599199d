import { setPlatformLoader } from '../../config/project-platform.ts'

/** Makes Cloudflare Workers the platform of projects. Its code is loaded when a project needs it. */
export function useCloudflarePlatform(): void {
  setPlatformLoader(async () => (await import('../../cloudflare/platform.ts')).platform)
}

/**
 * Before 0.10.0, the tasks and workers of a pushed release could work in the directory of their member, and write files
 * there. Stored data and a running 0.9.0 both have such releases.
 */
import type { ConfigDocument } from '../../config/document.ts'

/**
 * Whether Aries 0.7.0 to 0.9.0 runs tasks or workers of this configuration in the directory of the member. A variable
 * that is not replaced may say so. The code of a Cloudflare project does not count: its platform has no such directory.
 */
export function usesMemberDirectory(document: ConfigDocument): boolean {
  const usual = hasFormerDefaults(document) ? 'member' : 'release'
  const { workingDirectory = usual } = Object(document.setting('push'))
  const mayNameModules = [
    ...document.list('routes'),
    ...document.list('listeners'),
    ...document.section('schedules'),
    ...document.section('classes'),
  ]
  return (
    workingDirectory !== 'release' &&
    mayNameModules.some(([, each]) => 'task' in Object(each) || 'worker' in Object(each))
  )
}

export function hasFormerDefaults(document: ConfigDocument): boolean {
  return String(document.setting('edition')).trim() !== '2'
}

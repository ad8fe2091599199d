/**
 * Pushed releases: the only module of this folder that the rest of Aries imports. `docs/adr/0061-pushed-releases.md`
 * explains the design. Commands and members each load only their own half.
 */
export const commands = () => import('./command/commands.ts')
export const variables = () => import('./command/variables.ts')
export const upgradeCheck = () => import('./command/upgrade-check.ts')
export const machine = () => import('./machine/start.ts')
export const backup = () => import('./machine/needed-files.ts')

/** `aries setup`: its options and its output. */
import { isIP } from 'node:net'
import { domainToASCII } from 'node:url'
import { harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { findConfig } from '../config/find.ts'
import { isProjectFile } from '../config/project.ts'
import { serviceUserOf } from '../config/service.ts'
import { type ConfigOptions, configFileOf } from './terminal/options.ts'
import { ignoreClosedOutput, print, printJson, remark } from './terminal/output.ts'

interface SetupOptions extends ConfigOptions {
  readonly domain?: readonly string[]
  readonly downgrade?: boolean
  readonly restore?: string
  readonly dryRun?: boolean
  readonly json?: boolean
}

export async function setup(destinations: readonly string[], options: SetupOptions): Promise<void> {
  const domains = [...new Set(options.domain?.map(domainIn))]
  const configFile = options.config ? configFileOf(options) : findConfig(process.cwd())
  if (configFile === undefined || isProjectFile(configFile) || serviceUserOf(configFile))
    throw new AriesError(
      'ARIES_E_USAGE',
      'this folder has no config/aries.yaml; run `aries init` in your project first',
    )
  ignoreClosedOutput()
  const { setUp } = await import('../setup/setup.ts')
  const report = await setUp({
    configFile,
    destinations,
    domains,
    backup:
      options.restore === undefined
        ? undefined
        : await (await import('./backup/file.ts')).openBackup(options.restore),
    mayGoBack: options.downgrade === true,
    isDryRun: options.dryRun === true,
    onProgress: (words) => options.json || remark(harmless(words)),
  })
  if (options.json) return printJson(report)

  const { steps, urls } = report
  const machines = report.machines.map(({ destination }) => destination).join(' and ')
  for (const warning of report.warnings) remark(`warning: ${harmless(warning)}`)
  if (steps.length === 0) print(`nothing to do for ${machines}`)
  else if (options.dryRun) {
    print('set-up would:')
    for (const { title, machine } of steps) print(`  ${title}${machine ? ` (${machine})` : ''}`)
  } else print(`${machines} is ready`)
  if (options.dryRun) return
  if (steps.some(({ name }) => name === 'start'))
    print(
      'Root, users of sudo and the group `aries` may operate the cluster: usermod -aG aries NAME',
    )
  // A restore has brought a release, and needs no push to name its machine.
  const hasWritten =
    steps.some(({ name }) => name === 'project') && (!options.restore || domains.length > 0)
  if (hasWritten || !report.hasRelease)
    print(`\nnext:\n  aries push${urls.length > 0 ? `      # then: ${urls.join(' or ')}` : ''}`)
}

function domainIn(text: string): string {
  // The conversion would cut a path off.
  const name = text.includes('/') ? '' : domainToASCII(text).replace(/\.$/, '')
  if (/^[a-z0-9-]+(\.[a-z0-9-]+)+$/.test(name) && !/(^|\.)-|-($|\.)/.test(name) && !isIP(name))
    return name
  const words = `--domain needs a name such as shop.example, without a scheme, a port or a \`*\`, and not "${text}"`
  throw new AriesError('ARIES_E_USAGE', words)
}

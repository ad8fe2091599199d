/** `aries setup`: its options and its output. */
import { isIP } from 'node:net'
import { domainToASCII } from 'node:url'
import { harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { findConfig } from '../config/find.ts'
import { isProjectFile } from '../config/project.ts'
import { serviceUserOf } from '../config/service.ts'
import { sqliteFile, storeProblem } from '../config/store.ts'
import { Ssh } from '../wire/ssh/ssh.ts'
import { confirm } from './terminal/confirm.ts'
import { type ConfigOptions, configFileOf } from './terminal/options.ts'
import { ignoreClosedOutput, print, printJson, remark } from './terminal/output.ts'
import { readSecret } from './terminal/secret.ts'

interface SetupOptions extends ConfigOptions {
  readonly domain?: readonly string[]
  readonly downgrade?: boolean
  readonly restore?: string
  readonly replace?: string
  readonly remove?: string
  readonly yes?: boolean
  readonly store?: string
  readonly virtualIp?: readonly string[]
  readonly allowLocalhost?: readonly string[]
  readonly dryRun?: boolean
  readonly json?: boolean
}

export async function setup(destinations: readonly string[], options: SetupOptions): Promise<void> {
  const old = options.replace ?? options.remove
  if (old !== undefined) checkChange(destinations, options)
  const domains = [...new Set(options.domain?.map(domainIn))]
  const virtualIps = [...new Set(options.virtualIp?.map(virtualIpIn))]
  const store =
    options.store === undefined
      ? undefined
      : { url: storeIn(options.store), askPassword: () => readSecret("store's password") }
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
    store,
    virtualIps,
    old,
    confirm: (question) => confirm(harmless(question), options.yes),
    localVariables: options.allowLocalhost ?? [],
    backup:
      options.restore === undefined
        ? undefined
        : await (await import('./backup/file.ts')).openBackup(options.restore),
    mayGoBack: options.downgrade === true,
    isDryRun: options.dryRun === true,
    onProgress: (words) => options.json || remark(harmless(words)),
  })
  // The login has joined the group.
  if (!options.dryRun && report.steps.some(({ name }) => name === 'start'))
    for (const { destination } of report.machines) await (await Ssh.to(destination)).disconnect()
  if (options.json) return printJson(report)

  const { steps, urls } = report
  const machines = new Intl.ListFormat('en-GB').format(
    report.machines.map(({ destination }) => destination),
  )
  const isSeveral = report.machines.length > 1
  for (const warning of report.warnings) remark(`warning: ${harmless(warning)}`)
  if (steps.length === 0) print(`nothing to do for ${machines}`)
  else if (options.dryRun) {
    print('set-up would:')
    for (const { title, machine } of steps) print(`  ${title}${machine ? ` (${machine})` : ''}`)
  } else print(`${machines} ${isSeveral ? 'are' : 'is'} ready`)
  if (options.dryRun) return
  if (steps.some(({ name }) => name === 'start'))
    print(
      'Root, users of sudo and the group `aries` may operate the cluster: usermod -aG aries NAME',
    )
  if (isSeveral && steps.some(({ name }) => ['start', 'virtual-ip', 'end-change'].includes(name)))
    printRecords(urls, report.addresses)
  // A cluster with a release needs no push to name its machines.
  const hasWritten =
    steps.some(({ name }) => name === 'project') &&
    (!(options.restore || ((isSeveral || old) && report.hasRelease)) || domains.length > 0)
  if (hasWritten || !report.hasRelease)
    print(`\nnext:\n  aries push${urls.length > 0 ? `      # then: ${urls.join(' or ')}` : ''}`)
}

function checkChange(destinations: readonly string[], options: SetupOptions): void {
  const { replace, remove, restore, store } = options
  const isAlone =
    [replace, remove, restore, store].filter((each) => each !== undefined).length === 1
  if (isAlone && (replace || remove) && destinations.length === (replace ? 1 : 0)) return
  throw new AriesError(
    'ARIES_E_USAGE',
    'give one machine up at a time, with `--replace OLD NEW` or `--remove OLD`, and without --restore or --store',
  )
}

function printRecords(urls: readonly string[], addresses: readonly string[]): void {
  const domains = urls.filter((url) => url.startsWith('https:')).map((url) => new URL(url).hostname)
  print('\nDNS records:')
  for (const name of domains.length > 0 ? domains : ['YOUR-DOMAIN'])
    for (const address of addresses)
      print(`  ${name}. 60 ${isIP(address) === 6 ? 'AAAA' : 'A'} ${address}`)
  if (addresses.length > 1)
    print(`While a machine is dead, a client that tries its record first waits or fails. Browsers and curl then try
the next record; many other programs do not. --virtual-ip or the load balancer of your cloud spares them that.`)
}

function virtualIpIn(text: string): string {
  if (isIP(text) && !text.includes('%')) return text
  throw new AriesError(
    'ARIES_E_USAGE',
    `--virtual-ip needs an address such as 203.0.113.100, and not "${text}"`,
  )
}

function storeIn(url: string): string {
  const problem =
    (sqliteFile(url) === undefined ? storeProblem(url) : 'must be a PostgreSQL') ??
    (/^[^/]*\/\/[^/@]*:[^/]*@|[?&]password/i.test(url) &&
      'must not have the password, which other users of this computer can see there; set-up asks for it, or reads it from the standard input')
  if (problem) throw new AriesError('ARIES_E_USAGE', `--store ${problem}`)
  return url
}

function domainIn(text: string): string {
  // The conversion would cut a path off.
  const name = text.includes('/') ? '' : domainToASCII(text).replace(/\.$/, '')
  if (/^[a-z0-9-]+(\.[a-z0-9-]+)+$/.test(name) && !/(^|\.)-|-($|\.)/.test(name) && !isIP(name))
    return name
  const words = `--domain needs a name such as shop.example, without a scheme, a port or a \`*\`, and not "${text}"`
  throw new AriesError('ARIES_E_USAGE', words)
}

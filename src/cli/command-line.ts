import { resolve } from 'node:path'
import { type Command, CommanderError } from 'commander'
import { AriesError, toAriesError } from '../base/errors.ts'
import { cleanOwnVariables } from '../config/environment.ts'
import { findConfig } from '../config/find.ts'
import { serviceUserOf, useServiceConfig } from '../config/service.ts'
import type { Meanwhile } from './admin/tunnel.ts'
import { useCloudflarePlatform } from './members/platform.ts'
import { buildProgram } from './program.ts'
import { type ConfigOptions, mapFileOf } from './terminal/options.ts'
import { EXIT, fail, handleOutputErrors } from './terminal/output.ts'
import { usageMessage } from './terminal/usage.ts'

const ANOTHER_WAY = '`--admin host:port` or ARIES_ADMIN selects a cluster without these files'

/** Prepares this process, and runs the command in it. */
export function runCommand(args: readonly string[]): Promise<number> {
  useCloudflarePlatform()
  cleanOwnVariables()
  handleOutputErrors()
  return commandLine(args)
}

async function commandLine(args: readonly string[]): Promise<number> {
  let code: number = EXIT.ok
  // Preliminary until the command is parsed: `--json` may be an argument of a job.
  let json = args.includes('--json')
  const program = buildProgram((exit) => {
    code = exit
  }).hook('preAction', async (_program, command) => {
    json = command.opts()['json'] === true
    const { env } = command.opts<{ readonly env?: string }>()
    if (env !== undefined) process.env['CLOUDFLARE_ENV'] = env
    if (mayUseService(command)) {
      const service = useServiceConfig(
        command.opts<ConfigOptions>().config ?? process.env['ARIES_CONFIG'],
      )
      if (service !== undefined) command.setOptionValue('config', service)
    }
    if (mustKnowCluster(command, args)) {
      const { devAdminFor } = await import('./admin/which-cluster.ts')
      const dev = await devAdminFor(command.opts())
      if (dev !== undefined) command.setOptionValueWithSource('admin', dev, 'cli')
    }
    if (command.getOptionValueSource('admin') !== 'default') return
    const packEarly = async () => {
      const prepared = await (await import('./deploy/push.ts')).prepareEarly(command.opts())
      command.setOptionValue('prepared', prepared)
    }
    const admin = await adminOfProject(
      command.opts<ConfigOptions>(),
      command.name() === 'push' ? packEarly : undefined,
    )
    if (admin !== undefined) command.setOptionValue('admin', admin)
  })
  for (const command of withSubcommands(program)) command.exitOverride()
  try {
    await program.parseAsync(args, { from: 'user' })
    return code
  } catch (thrown) {
    if (!(thrown instanceof CommanderError)) return fail(thrown, json)
    if (thrown.exitCode === 0) return EXIT.ok
    // Commander has printed the help.
    if (thrown.code === 'commander.help') return EXIT.usage
    return fail(new AriesError('ARIES_E_USAGE', usageMessage(thrown, args)), json)
  }
}

/** Whether the command has `--dev` and `--remote`, and does what they guard against. */
function mustKnowCluster(command: Command, args: readonly string[]): boolean {
  const { dev, remote } = command.opts()
  const isGuarded = command.options.some(({ long }) => long === '--remote')
  // Commander drops the `--` by which `aries run` tells a command from a module.
  if (command.name() === 'run')
    command.setOptionValue('isCommand', args.at(-1 - command.args.length) === '--')
  const { isCommand, run } = command.opts()
  const isHarmless = isCommand === false || (command.name() === 'schedules' && !run)
  if (!isGuarded || (command.getOptionValueSource('admin') === 'cli' && !dev)) return false
  return dev || remote || !isHarmless
}

/** `dev` and `proxy` start a cluster of their own. */
function mayUseService(command: Command): boolean {
  if (['dev', 'proxy'].includes(command.name())) return false
  return command.options.some(({ long }) => long === '--config' || long === '--admin')
}

/** Admin address of the project's cluster, through SSH if its files say so. Undefined without a configuration. */
async function adminOfProject(
  options: ConfigOptions,
  meanwhile?: Meanwhile,
): Promise<string | undefined> {
  const named = options.config || process.env['ARIES_CONFIG']
  const configFile = named ? resolve(named) : findConfig(process.cwd())
  if (configFile === undefined) return undefined
  const { adminsOf, sshDestinationsOf } = await import('../config/admin.ts')
  const { firstAnswering } = await import('./admin/first-answering.ts')
  const unknown = (thrown: unknown): never => {
    const { code, message } = toAriesError(thrown)
    throw new AriesError(code, `cannot tell which cluster to use: ${message}\n  ${ANOTHER_WAY}`)
  }
  const destinations = await sshDestinationsOf(configFile).catch(unknown)
  // A machine may have the whole configuration of the project, and needs no SSH to reach itself.
  if (destinations.length > 0 && serviceUserOf(configFile) === undefined)
    return (await import('./admin/tunnel.ts')).useSsh(destinations, meanwhile)
  return firstAnswering(await adminsOf({ configFile, ...mapFileOf(options) }).catch(unknown))
}

function withSubcommands(command: Command): Command[] {
  return [command, ...command.commands.flatMap(withSubcommands)]
}

/** Lets commands work on the service of the Debian package, whose `aries` command sets the two variables. */
import { readFileSync, realpathSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { valuesIn } from '../base/environment-file.ts'
import { decodeText } from '../base/text.ts'
import { findConfig } from './find.ts'

const CONFIG = 'ARIES_SERVICE_CONFIG'
const USER = 'ARIES_SERVICE_USER'

function realPath(file: string): string {
  try {
    return realpathSync(file)
  } catch {
    return resolve(file)
  }
}

function isServiceConfig(file: string): boolean {
  const service = process.env[CONFIG]
  return Boolean(service) && realPath(file) === realPath(service!)
}

/**
 * Returns the configuration file of the service if the command is about it: it is `named`, or is the nearest, or there
 * is no other. This process then gets the variables of the service, such as its cluster key.
 */
export function useServiceConfig(named: string | undefined): string | undefined {
  const service = process.env[CONFIG]
  if (!service || !isServiceConfig(named || findConfig(process.cwd()) || service)) return undefined
  process.env['ARIES_CONFIG'] = service
  const file = process.env['ARIES_ENVIRONMENT_FILE'] || join(dirname(service), 'environment')
  process.env['ARIES_ENVIRONMENT_FILE'] = file
  try {
    for (const [name, value] of Object.entries(valuesIn(decodeText(readFileSync(file))))) {
      process.env[name] ??= value
    }
  } catch {
    // Other users may not read it, and need it only if the configuration has secrets.
  }
  return service
}

/** The user that runs the service, if `configFile` is its configuration. */
export function serviceUserOf(configFile: string): string | undefined {
  return (isServiceConfig(configFile) && process.env[USER]) || undefined
}

import { dirname } from 'node:path'
import { ConfigDocument } from './document.ts'
import { memberFiles, resolveKeys } from './keys.ts'
import type { Config } from './schema.ts'
import { interpolate, verbatim } from './text/interpolate.ts'
import { Problems } from './text/problems.ts'

const NAMES = ['key', 'keyFile', 'certificate'] as const

/**
 * Returns the cluster keys of a configuration, or none if it or its key file cannot be read.
 * The rest of the configuration may be invalid, and other environment variables may be unset.
 */
export async function readKeys(configFile: string): Promise<Pick<Config, 'keys' | 'certificate'>> {
  const problems = new Problems(configFile)
  const document = await ConfigDocument.read(configFile, undefined, problems, NAMES)
  if (document === undefined) return { keys: [] }
  const { key, keyFile, certificate } = Object(document.data) as {
    [N in (typeof NAMES)[number]]?: unknown
  }
  const data = {
    key: Array.isArray(key) ? key.map(asGiven) : asGiven(key),
    keyFile: interpolated(keyFile),
  }
  const { keys } = await resolveKeys(document, data)
  const files = certificate === undefined ? undefined : await certificateFiles(certificate)
  return {
    keys: problems.count === 0 ? keys : [],
    ...(files && { certificate: memberFiles(files, dirname(configFile)) }),
  }
}

/** Most clusters have none, and zod would take a sixth of the CPU of a short command. */
async function certificateFiles(certificate: unknown) {
  const { certificateSchema } = await import('./schema/certificate.ts')
  const texts = Object.entries(Object(certificate)).map(([name, value]) => [
    name,
    interpolated(value),
  ])
  return certificateSchema.safeParse(Object.fromEntries(texts)).data
}

function interpolated(value: unknown): unknown {
  return typeof value === 'string' ? interpolate(value, process.env).text : value
}

function asGiven(key: unknown): unknown {
  return typeof key === 'string' ? verbatim(key, process.env) : key
}

/** Certificates by an authority that nobody knows (`ca.pem`), until the year 2126. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

export function tlsFile(name: string): string {
  return fileURLToPath(new URL(`../front/fixtures/tls/${name}`, import.meta.url))
}

/** For a configuration. */
export function pairFiles(name: string): { cert: string; key: string } {
  return { cert: tlsFile(`${name}.pem`), key: tlsFile(`${name}.key`) }
}

/** For a client or a server of the test. */
export function pair(name: string): { cert: Buffer; key: Buffer } {
  const { cert, key } = pairFiles(name)
  return { cert: readFileSync(cert), key: readFileSync(key) }
}

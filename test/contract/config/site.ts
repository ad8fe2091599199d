/** A front whose files a test writes as text. A running front reads them much faster than `aries check` starts. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { type RunningCommand, startAries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { configFolder } from '../../helpers/config-folder.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

const [http, gossip, admin] = await freePorts(3)
export const url = `http://127.0.0.1:${http}`
export const adminAddress = `127.0.0.1:${admin}`
export const folder = mkdtempSync(join(tmpdir(), 'aries-test-'))

export const LISTENERS = `listeners: [{ http: 127.0.0.1:${http} }]\n`
/** Its name is not that of `MAP`, so the front never takes a configuration that comes with that one. */
export const SITE_MAP = `cluster: site
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]
`

export function answering(body: string): string {
  return `${LISTENERS}front: { shards: 1 }\nroutes:\n  - { path: /, respond: { body: ${body} } }\n`
}

export const files = configFolder(folder, { config: answering('first'), map: SITE_MAP })
let front: RunningCommand

export async function startSite(env: Record<string, string> = {}): Promise<RunningCommand> {
  front = startAries(['front', '--config', files.config], { env })
  t.teardown(async () => {
    front.kill('SIGTERM')
    await front.ended
    rmSync(folder, { recursive: true })
  })
  await answers('first')
  return front
}

/** Resolves when the front answers so. */
export function answers(body: string): Promise<void> {
  return until(`the front answers ${body}`, async () => (await ask(url, '/')).text === body)
}

export async function serves(config: string | Buffer, body: string): Promise<void> {
  writeFileSync(files.config, config)
  front.kill('SIGHUP')
  await answers(body)
}

export async function status(): Promise<{ mapEpoch: number; notes: string[] }> {
  return JSON.parse((await ask(`http://${adminAddress}`, '/api/front')).text).status
}

/**
 * Resolves with the first refusal after `change` that has all the words, in as many lines. The front may also read
 * the files while they are half written.
 */
export async function refusal(
  change: () => unknown,
  ...says: (RegExp | string)[]
): Promise<string> {
  const from = front.stderr().length
  change()
  front.kill('SIGHUP')
  let found: string | undefined
  await until(`a refusal says ${says.join(' and ')}`, () => {
    const lines = front
      .stderr()
      .slice(from)
      .matchAll(/"the changed .*?stays: (.*)"\}\n/g)
    const messages = Array.from(lines, ([, text]) => JSON.parse(`"${text}"`) as string)
    found = messages
      .filter((text) => text.split('\n').length === (says.length === 1 ? 1 : says.length + 1))
      .find((text) =>
        says.every((is) => (typeof is === 'string' ? text.includes(is) : is.test(text))),
      )
    if (found === undefined) throw new Error(messages.join('\n\n'))
    return true
  })
  return found!
}

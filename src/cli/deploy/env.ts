/** `aries env`: takes names and values from the user. No value is an argument, and none is printed. */
import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { Writable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'
import { harmless } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { reasonOf } from '../../base/files.ts'
import type { Values } from '../../base/project-variables.ts'
import { isGarbled } from '../../base/text.ts'
import { withClient } from '../admin/client.ts'
import { releasesCode } from '../members/releases.ts'
import { remark } from '../terminal/output.ts'
import { readEnvFile } from './env-file.ts'
import { accessOf, change, type Options, show } from './push.ts'

const NAME = /^(?!__proto__$)[A-Za-z_]\w{0,127}$/
/** They choose the ports, the cluster and the build. */
const OF_ARIES = /^(?:ARIES_.*|PORT|CLOUDFLARE_ENV|NOTIFY_SOCKET)$/
/** The further lines of a pasted text arrive within this time. */
const PASTE_MS = 100

export async function set(names: string[], options: Options): Promise<number> {
  checkNames(names)
  const own = names.find((name) => OF_ARIES.test(name))
  if (own) refuse(`${own} belongs to Aries and its machines, so \`aries env\` cannot set it`)
  if (names.length > 1 && !process.stdin.isTTY)
    refuse(
      'the standard input is the value of one variable; `aries env import` sets several at once',
    )
  return edit(options, [], async () => {
    const values: Record<string, string> = {}
    for (const name of names) {
      const value = process.stdin.isTTY ? await typed(name) : await piped()
      // The program before the pipe may have failed.
      if (value === '')
        refuse(`the value of ${name} is empty; if that is meant, import the line \`${name}=\``)
      values[name] = value
    }
    return values
  })
}

export async function unset(names: string[], options: Options): Promise<number> {
  checkNames(names)
  return edit(options, [...new Set(names)], async () => ({}))
}

export async function importFile(file: string, options: Options): Promise<number> {
  if (file === '-' && process.stdin.isTTY) refuse('name a file, or send one to the standard input')
  const source = file === '-' ? 'standard input' : file
  const bytes = await (file === '-' ? buffer(process.stdin) : readFile(file)).catch(
    (error: unknown) => {
      throw new AriesError('ARIES_E_FILE', `${source}: ${reasonOf(error)}`)
    },
  )
  const { values, remarks } = readEnvFile(bytes, source)
  if (values.size === 0) refuse(`${source} has no variables`)
  const { own = [], others = [] } = Object.groupBy(values.keys(), (name) =>
    OF_ARIES.test(name) ? 'own' : 'others',
  )
  const bad = others.find((name) => !NAME.test(name))
  if (bad) refuse(`${source}: ${bad} is no name of a variable; use letters, digits and _`)
  if (own.length > 0)
    remarks.push(`left out, because they belong to Aries and its machines: ${own.join(', ')}`)
  if (['development', 'test'].includes(values.get('NODE_ENV')!))
    remarks.push(
      'warning: with this NODE_ENV, many frameworks show their errors to clients; `aries env unset NODE_ENV` returns to production',
    )
  return edit(options, [], async () => {
    if (!options.json) for (const line of remarks) remark(line)
    return Object.fromEntries(others.map((name) => [name, values.get(name)!]))
  })
}

export async function list(options: Options): Promise<number> {
  const { listVariables } = await codeFor(options)
  const say = (text: string): void => {
    if (!options.json) remark(harmless(text))
  }
  return show(await listVariables(await accessOf(options), { remark: say }), options)
}

/** `values` is called when the cluster has been named. */
async function edit(
  options: Options,
  names: string[],
  values: () => Promise<Values>,
): Promise<number> {
  const { changeVariables } = await codeFor(options)
  const order = { values, unset: names, trialMs: options.trial, isForced: options.force === true }
  return change(options, (access, tools) => changeVariables(order, access, tools))
}

async function codeFor(options: Options) {
  // A member that waits for its first release does not answer this. The next request reports all other errors.
  const info = await withClient(options, (client) => client.call('cluster')).catch(() => undefined)
  if (info?.isDev)
    refuse(
      `the cluster ${harmless(info.cluster)} at ${options.admin} is that of \`aries dev\`, which takes its variables from the file .env; edit that file, and start \`aries dev\` again`,
    )
  return (await releasesCode()).variables()
}

/** A wrong name is not repeated, because it may be a value. */
function checkNames(names: readonly string[]): void {
  if (names.every((name) => NAME.test(name))) return
  refuse(
    'give only names, of letters, digits and _; a value in the arguments would show in the history of the shell, so `aries env set NAME` asks for it, or reads it from the standard input',
  )
}

async function piped(): Promise<string> {
  const text = legacyHookDecode(await buffer(process.stdin))
  if (isGarbled(text)) refuse('the value is not text in UTF-8; encode it, for example with base64')
  return text.replace(/\r?\n$/, '')
}

async function typed(name: string): Promise<string> {
  const silent = new Writable({ write: (_piece, _encoding, done) => done() })
  const terminal = createInterface({
    input: process.stdin,
    output: silent,
    terminal: true,
    historySize: 0,
  })
  const lines: string[] = []
  process.stderr.write(`Value of ${name} (not shown): `)
  await new Promise((resolve) =>
    terminal.on('line', (line) => resolve(lines.push(line))).on('close', resolve),
  )
  // Otherwise the shell would get the rest of a pasted key.
  await sleep(PASTE_MS)
  const hasMore = terminal.line !== '' || lines.slice(1).some(Boolean)
  terminal.close()
  process.stderr.write('\n')
  const value = lines[0] ?? refuse('the command was cancelled, and nothing has changed')
  if (hasMore) refuse(`the value has several lines; use \`aries env set ${name} < FILE\``)
  return value
}

function refuse(why: string): never {
  throw new AriesError('ARIES_E_USAGE', why)
}

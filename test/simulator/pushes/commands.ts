/** Runs the production `aries push` and `aries rollback`, each in a process of its own. */
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { OPERATION_ROWS } from '../../../src/admin/operations.ts'
import { toAriesError } from '../../../src/base/errors.ts'
import type { BeforePlan } from '../../../src/releases/command/before.ts'
import { change, type Output, rollback } from '../../../src/releases/command/commands.ts'
import { answerStep } from '../../../src/releases/machine/answers.ts'
import { VirtualProcess } from '../runtime/process.ts'
import type { Machine } from './machine.ts'
import { KEYS, type PushWorld } from './world.ts'

/** A command that another has replaced needs this time to print its error. */
const EXIT_MS = 500
const CHECK_MS = 300

export interface Order {
  /** Undefined: a rollback. */
  readonly release: string | undefined
  readonly trialMs: number
  readonly isForced: boolean
  readonly beforeMode: BeforePlan['mode']
  /** The member whose admin port the command is given. */
  readonly admin: string
}

export class Command {
  readonly order: Order
  readonly process: VirtualProcess
  /** The last words. Undefined: it runs, or was killed. */
  result: { readonly isOk: boolean; readonly text: string } | undefined
  /** Undefined: no check has run. */
  hasCheckPassedFirst: boolean | undefined
  readonly #cancelling = new AbortController()

  constructor(world: PushWorld<Machine>, name: string, order: Order) {
    this.order = order
    this.process = new VirtualProcess(world.clock, name, name)
    const say = (line: string): void => world.say(`${name}: ${line}`)
    const end = (isOk: boolean, words: string): void => {
      this.result = { isOk, text: words }
      say(`exits with ${isOk ? 0 : 1}: ${words}`)
      setTimeout(() => this.process.kill(), EXIT_MS)
    }
    this.process.run(() => {
      this.#run(world, say).then(
        (output) => end(!output.hasFailed, output.text),
        (error: unknown) => end(false, toAriesError(error).message),
      )
    })
  }

  /** Ctrl-C. */
  cancel(): void {
    this.process.run(() => this.#cancelling.abort())
  }

  #run(world: PushWorld<Machine>, say: (line: string) => void): Promise<Output> {
    const { catalog } = world
    const { release, trialMs, isForced, beforeMode, admin } = this.order
    const { signal } = this.#cancelling
    const confirm = async (): Promise<boolean> => true
    const tools = { remark: say, show: say, confirm, signal }
    const access = { admin: `${admin}:1`, keys: KEYS }
    const options = { isForced, listsKept: false }
    if (release === undefined) return rollback({ name: undefined, ...options }, access, tools)
    const cache = { keptManifestOf: () => undefined, remember() {} }
    const packed = { release, manifest: { entries: [] }, text: '', ...cache } as never
    const { before, hasCheck } = catalog.get(release)
    const run = async () => {
      await sleep(CHECK_MS)
      const hasFailed = servesWrongRelease(world)
      this.hasCheckPassedFirst ??= !hasFailed
      return { output: '', ...(hasFailed && { failure: 'ended with code 1' }) }
    }
    return change({ kind: 'push', ...options }, access, tools, () => ({
      release,
      packed,
      trialMs,
      before: before && { text: 'migrate', mode: beforeMode },
      check: hasCheck ? { text: 'smoke', run } : undefined,
    }))
  }
}

function servesWrongRelease({ machines, catalog }: PushWorld<Machine>): boolean {
  return [...machines.values()].some(({ member }) =>
    member?.node
      ? member.node.servingPools.some(({ release }) => release.isWrong)
      : member?.config && catalog.get(member.config.release).isWrong,
  )
}

interface StepRequest {
  readonly origin: string
  readonly path: string
  readonly body?: string
  readonly headersTimeout: number
}

/** Takes the place of `Agent.request` in a `StepClient`. */
export async function requestStep({ network, machines }: PushWorld<Machine>, request: StepRequest) {
  const { origin, path: url, body = '{}', headersTimeout } = request
  const id = idOf(origin)
  const answer = async (): Promise<[number, string]> => {
    const incoming = Object.assign(Readable.from([Buffer.from(body)]), { url, complete: true })
    try {
      if (!url.startsWith('/api/releases/'))
        return [200, JSON.stringify(await operate(machines.get(id)!, url, body))]
      const step = /(\w+)(?:\?|$)/.exec(url)![1]!
      const given = await answerStep(machines.get(id)!.member!.follower, step, incoming as never)
      return [200, typeof given.body === 'string' ? given.body : await text(given.body)]
    } catch (error) {
      return [500, JSON.stringify(toAriesError(error).toBody())]
    }
  }
  const [statusCode, words] = await network.call(id, answer, headersTimeout)
  const json = async (): Promise<unknown> => JSON.parse(words)
  return { statusCode, body: Object.assign(Readable.from([words]), { json }) }
}

async function operate({ member }: Machine, url: string, body: string): Promise<unknown> {
  const [, id] = /^\/api\/nodes\/(\w+)\//.exec(url) ?? []
  const [name, { narrow }] = OPERATION_ROWS.find(([, { http }]) =>
    http.replace('{id}', id ?? '').endsWith(` ${url}`),
  )!
  const answer = await member!.operate(name, { ...JSON.parse(body), id })
  return narrow?.(answer as never, {}) ?? answer ?? {}
}

function idOf(address: string): string {
  return /(\w+):1$/.exec(address)![1]!
}

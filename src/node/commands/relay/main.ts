/**
 * Entry point of the relay. It starts the copies of a node's commands, reads their output, and passes the connections of
 * other machines on to them. It runs no user code and has its own session, so only its node ends it.
 */
import { PARENT } from '../../../base/child-process.ts'
import { type MemberCredentials, Tokens } from '../../../base/keys.ts'
import { reportLimitsTo } from '../../../base/limits.ts'
import { createLogger } from '../../../base/log.ts'
import { Port } from '../../../base/port.ts'
import { Outbox } from '../../../host/authors/printed.ts'
import { GroupMeter } from '../../jobs/keeper/process-group.ts'
import { CopyProcess } from './copy-process.ts'
import { Firewall } from './firewall.ts'
import type { CopyEvents, CopyStart, RelaySetup, ServedToRelay } from './relay-ipc.ts'
import { serveRelay } from './relay-server.ts'

/** A measurement reads a file for each process of the machine, and connections wait meanwhile. */
const USAGE_MS = 2_000

const node = new Port<ServedToRelay>(PARENT)
const copies = new Map<string, CopyProcess>()
const tokens = new Tokens()
const outbox = new Outbox((lines) => node.tell('printed', { lines }))
const meter = new GroupMeter()
const firewall = new Firewall()

const events: CopyEvents = {
  started: (params) => node.tell('started', params),
  delayed: (params) => node.tell('delayed', params),
  ready: (params) => node.tell('copy-ready', params),
  open: (params) => node.tell('open', params),
  failed: (params) => node.tell('failed', params),
  gone: (params) => {
    copies.delete(params.id)
    outbox.flush()
    node.tell('gone', params)
  },
}

function tellUsage(): void {
  const running = [...copies].filter(([, { pid }]) => pid !== 0)
  const byGroup = meter.measure(new Set(running.map(([, { pid }]) => pid)))
  const usages = running.flatMap(([id, { pid }]) => {
    const usage = byGroup.get(pid)
    return usage ? [[id, usage] as const] : []
  })
  if (usages.length > 0) node.tell('usage', { usages: new Map(usages) })
}

async function start(setup: RelaySetup): Promise<void> {
  const log = createLogger({ role: 'relay', id: setup.node }, setup.logLevel)
  tokens.set(setup.tokens)
  setInterval(tellUsage, USAGE_MS)
  try {
    const find = (id: string) => copies.get(id)?.address
    const hasKey = tokens.tlsKeys.length > 0
    node.tell('ready', { port: hasKey ? await serveRelay(setup.place, tokens, find) : 0 })
  } catch (error) {
    log.error({ err: error }, 'the relay cannot listen, so no command starts on this node')
    process.exit(1)
  }
}

const methods = {
  setup: ({ setup }: { setup: RelaySetup }) => start(setup),
  start: ({ copy }: { copy: CopyStart }) => {
    const isTaken = (port: number): boolean =>
      [...copies.values()].some((each) => each.port === port)
    copies.set(copy.id, new CopyProcess({ events, outbox, firewall, isTaken }, copy))
  },
  stop: ({ id }: { id: string }) => copies.get(id)?.stop(),
  tokens: (params: { tokens: MemberCredentials }) => void tokens.set(params.tokens),
  shutdown: () => process.exit(0),
}

export type RelayMethods = typeof methods

node.serve(methods)
reportLimitsTo((counted) => node.tell('limit', counted))
process.on('message', node.receive)
process.once('disconnect', () => process.exit(0))
process.once('exit', () => {
  for (const copy of copies.values()) copy.kill()
})
// The node decides the order in which processes end.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => {})

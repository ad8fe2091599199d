/** The admin port of a member that has no release yet, and so no configuration to run. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { Guard } from '../../admin/guard.ts'
import { errorAnswer, jsonAnswer, type RawAnswer } from '../../admin/handlers.ts'
import { OPERATIONS } from '../../admin/operations.ts'
import { createLimitedServer } from '../../admin/request-limit.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { tlsKeysOf, withSpellings } from '../../base/keys.ts'
import { listenOn } from '../../base/listen.ts'
import { adminSchema } from '../../config/schema/members.ts'
import { acceptTls } from '../../net/member-tls.ts'
import { HEADER } from '../../wire/headers.ts'
import { sendStream } from '../../wire/send-stream.ts'

const GRACE_MS = 1_000

interface WaitingRoomInit {
  readonly id: string
  readonly host: string
  readonly port: number
  readonly keys: () => readonly string[]
  /** It has a release, and waits for the variables of `aries env` instead. */
  readonly lacksVariables: () => boolean
  readonly answer: (step: string, request: IncomingMessage) => Promise<RawAnswer>
}

/** Resolves with the function that closes the port. */
export async function openWaitingRoom(init: WaitingRoomInit): Promise<() => Promise<void>> {
  const { id, host, port, keys } = init
  const terms = { admin: adminSchema.parse({}), encryption: 'required' } as const
  const guard = new Guard({ terms: () => terms, keys, isMember: () => false })
  const answerOf = (request: IncomingMessage, response: ServerResponse) => {
    if (request.url === '/healthz') return jsonAnswer({ status: 'ok' })
    const step = /^\/api\/releases\/(\w+)/.exec(request.url ?? '')?.[1]
    if (step === undefined || request.method !== 'POST')
      throw new AriesError(
        'ARIES_E_NO_TARGET',
        init.lacksVariables()
          ? `${id} cannot read the variables of the project; its log says what to do`
          : `${id} waits for its first release; run \`aries push\``,
      )
    guard.admit(OPERATIONS.releaseStep, request, response)
    if ((request.headers[HEADER.member] ?? id) !== id)
      throw new AriesError(
        'ARIES_E_NODE_UNREACHABLE',
        `this admin port belongs to ${id}, but the request is for another member; check the hosts and admin ports in the cluster file`,
      )
    return init.answer(step, request)
  }
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    let answer: RawAnswer
    try {
      answer = await answerOf(request, response)
    } catch (thrown) {
      const error = toAriesError(thrown)
      answer = await errorAnswer(error, request, { waiting: id })
    }
    response.writeHead(answer.status, { ...answer.headers, connection: 'close' })
    if (typeof answer.body === 'string') response.end(answer.body)
    else await sendStream(answer.body, response).catch(() => undefined)
  }
  const server = createLimitedServer((request, response) => void serve(request, response))
  const tls = acceptTls(server, {
    get tlsKeys() {
      return tlsKeysOf(withSpellings(keys()))
    },
  })
  await listenOn(server, { host, port }, 'admin port')
  return async () => {
    tls.close()
    const timer = setTimeout(() => server.closeAllConnections(), GRACE_MS)
    await new Promise((resolve) => server.close(resolve))
    clearTimeout(timer)
  }
}

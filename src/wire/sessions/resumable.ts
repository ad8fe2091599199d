/**
 * The protocol between `aries/client` and a front over a WebSocket. The client can resume its session over another
 * connection, at any front. A secret proves that the session is its own.
 *
 * The client offers the subprotocol `aries.1`. To resume, it also offers `aries.1.TOKEN.SEEN.DONE`: the numbers of the
 * last message that it has received, and of its last message that the worker has handled. Each direction numbers its
 * messages from 1. A binary frame is a binary message. The first character of a text frame is its type:
 *
 * | | |
 * | --- | --- |
 * | `m` | a text message |
 * | `a` | all messages up to this number have been received (client) or handled (worker) |
 * | `s` | from the front, first: the token of a new session, and after a space the subprotocol |
 * | `r` | from the front, first: the session is resumed |
 * | `p` | ping. The front answers `p` |
 * | `l` | from the front: a message of about this many bytes follows, which may take a while |
 *
 * A client that closed its session while it was disconnected connects again and also offers `aries.1.end`. If the
 * session has ended already, no new one begins.
 *
 * A browser does not show scripts the response to a handshake. So a refusal that would be repeated is a close code:
 * 4000 plus the status.
 */
export const RESUMABLE = 'aries.1'
const ONLY_TO_END = 'aries.1.end'

export interface Resume {
  readonly sid: string
  readonly secret: string
  /** The last message that the client has received. */
  readonly seen: number
  /** The client's last message that the worker has handled, as far as the client knows. */
  readonly done: number
  /** The client only wants to end the session. */
  readonly isEnd: boolean
}

export function tokenOf(sid: string, secret: string): string {
  return `${Buffer.from(sid).toString('base64url')}.${secret}`
}

/** Parses the subprotocols that a client offers. Undefined: it does not want a resumable session. */
export function parseResumable(
  protocols: readonly string[],
): { readonly resume?: Resume } | undefined {
  if (!protocols.includes(RESUMABLE)) return undefined
  for (const protocol of protocols) {
    const [, sid, secret, seen, done] =
      /^aries\.1\.([\w-]{1,300})\.([\w-]{22})\.(\d{1,15})\.(\d{1,15})$/.exec(protocol) ?? []
    if (sid === undefined) continue
    const name = Buffer.from(sid, 'base64url').toString()
    const isEnd = protocols.includes(ONLY_TO_END)
    return { resume: { sid: name, secret: secret!, seen: Number(seen), done: Number(done), isEnd } }
  }
  return {}
}

/** The close code for a refusal with this status. Undefined: the client may try again. */
export function refusalCode(status: number): number | undefined {
  const mayPass = status >= 500 || [408, 421, 425, 429].includes(status)
  return mayPass ? undefined : 4_000 + status
}

/** Whether the subprotocol is meant for the worker. */
export function isWorkerProtocol(protocol: string): boolean {
  return protocol !== RESUMABLE && !protocol.startsWith(`${RESUMABLE}.`)
}

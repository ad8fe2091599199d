import type { OwnerAddress } from '../../src/wire/headers.ts'
import type { OwnerRequest } from '../../src/wire/owner-attempt.ts'
import type { OwnerClient } from '../../src/wire/owner-client.ts'

/** Sends a call, and resolves with the text of its response. */
export async function post(
  client: OwnerClient,
  owner: OwnerAddress,
  request: Partial<OwnerRequest> = {},
): Promise<string> {
  const { body } = await client.send(owner, {
    kind: 'call',
    method: 'POST',
    target: '/',
    headers: [],
    body: undefined,
    isRepeatable: false,
    signal: new AbortController().signal,
    isStream: () => false,
    bodyBytesMax: Number.POSITIVE_INFINITY,
    ...request,
  })
  return Buffer.isBuffer(body) ? body.toString() : 'a stream'
}

import type { Challenge, ChallengeType } from './challenge.ts'

interface RequestError {
  readonly response?: { readonly headers?: Readonly<Record<string, string | undefined>> }
  readonly message: string
  readonly code?: string
}

interface CertificateOrder {
  readonly directory: string
  readonly email: string | undefined
  readonly externalAccount: { readonly id: string; readonly key: string } | undefined
  /** `renewalIdOf` the certificate to renew, if the authority supports that. */
  readonly replaces: string | undefined
  /** PEM. */
  readonly accountKey: string
  readonly domain: string
  /** How to prove control of the domain. */
  readonly type: ChallengeType
  /** Resolves when all fronts answer the challenge. */
  readonly publish: (challenge: Challenge) => Promise<void>
  /** Called when the authority refuses a request. `waitMs`: its `Retry-After` (RFC 8555 §6.6). */
  readonly onRefusal: (waitMs: number | undefined) => void
}

const REQUEST_TIMEOUT_MS = 30_000
/** Pauses between polls for the result. */
const POLL_MS = { first: 1_000, most: 10_000 }
const POLLS_MAX = 15

/** Obtains a certificate from an authority (RFC 8555). Returns the chain and its key as PEM. */
export async function orderCertificate({
  directory,
  email,
  externalAccount,
  replaces,
  accountKey,
  domain,
  type,
  publish,
  onRefusal,
}: CertificateOrder): Promise<{ cert: string; key: string }> {
  const { default: acme } = await import('acme-client')
  const { defaults, interceptors } = acme.axios
  defaults.timeout = REQUEST_TIMEOUT_MS
  // Disables the client's own retries, which can take hours and hide the cause. The front retries itself.
  interceptors.response.clear()
  interceptors.response.use(undefined, ({ response, message, code }: RequestError) => {
    if (response !== undefined) {
      onRefusal(retryAfterMs(response.headers?.['retry-after']))
      return response
    }
    throw new Error(`no response from ${new URL(directory).host}: ${message || code}`)
  })
  const client = new acme.Client({
    directoryUrl: directory,
    accountKey,
    backoffAttempts: POLLS_MAX,
    backoffMin: POLL_MS.first,
    backoffMax: POLL_MS.most,
    ...(externalAccount && {
      externalAccountBinding: { kid: externalAccount.id, hmacKey: externalAccount.key },
    }),
  })
  await client.createAccount({
    termsOfServiceAgreed: true,
    contact: email === undefined ? [] : [`mailto:${email}`],
  })
  const order = await client.createOrder({
    identifiers: [{ type: 'dns', value: domain }],
    ...(replaces && { replaces }),
  })
  for (const authorization of await client.getAuthorizations(order)) {
    // The authority may still accept an earlier proof.
    if (authorization.status === 'valid') continue
    const supported = authorization.challenges.find((each) => each.type === type)
    if (supported === undefined)
      throw new Error(`the certificate authority does not offer the challenge ${type}`)
    const answer = await client.getChallengeKeyAuthorization(supported)
    if (type === 'http-01') await publish({ domain, type, token: supported.token, answer })
    else {
      const [key, cert] = await acme.crypto.createAlpnCertificate(authorization, answer)
      await publish({ domain, type, cert: String(cert), key: String(key) })
    }
    await client.completeChallenge(supported)
    await client.waitForValidStatus(supported)
  }
  const certificateKey = await acme.crypto.createPrivateEcdsaKey()
  const [key, request] = await acme.crypto.createCsr({ altNames: [domain] }, certificateKey)
  const cert = await client.getCertificate(await client.finalizeOrder(order, request))
  return { cert, key: String(key) }
}

/** The value of `Retry-After`: seconds or a date. */
function retryAfterMs(retryAfter = ''): number | undefined {
  const isNumber = /^\d+$/.test(retryAfter)
  const waitMs = isNumber ? Number(retryAfter) * 1_000 : Date.parse(retryAfter) - Date.now()
  return waitMs > 0 ? waitMs : undefined
}

/** Listeners: the addresses where the fronts accept clients. */
import { z } from 'zod'
import { KEY_BYTES_MAX } from '../../base/identity.ts'
import { passedName } from '../../route/logins/login.ts'
import { optionKeys } from './option-keys.ts'
import { backendName, tcpBackendKeys, tcpUpstreams } from './upstreams.ts'
import { asciiHost, certificateFiles, fieldName, label, ms, text, trustable } from './values.ts'

/** A host name without a port, in lower case, as clients send it. */
const hostName = z
  .string()
  .max(253)
  .overwrite((name) => asciiHost(name).toLowerCase().replace(/\.$/, ''))

const acmeSchema = z
  .strictObject({
    domains: z
      .array(
        hostName.regex(
          /^(?=.*[a-z])[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/,
          {
            error: ({ input }) =>
              String(input).startsWith('*.')
                ? 'must not have a `*`: list the names, or use `certificates`'
                : 'must be a name without a port, as in shop.example',
          },
        ),
      )
      .min(1)
      .max(1_000)
      .describe('Host names. Each gets a certificate of its own.'),
    email: z
      .email('must be an email address, as in admin@shop.example')
      .optional()
      .describe('Address for messages of the certificate authority.'),
    directory: z
      .url({ protocol: /^https$/, error: 'must be an https:// URL' })
      .default('https://acme-v02.api.letsencrypt.org/directory')
      .describe('ACME directory of the certificate authority.'),
    externalAccount: z
      .strictObject({
        id: text.describe('Key identifier (`kid`).'),
        key: z
          .string()
          .regex(
            /^[\w-]+=*$/,
            'must be base64url, as the certificate authority shows the HMAC key of your account',
          )
          .describe('HMAC key.'),
      })
      .optional()
      .describe('External Account Binding, which ZeroSSL, Google and others require.'),
  })
  .describe(
    'Obtains and renews certificates by ACME. The authority has to reach each domain at port 443 with TLS, or at port 80 without. With this setting, you accept its terms of service.',
  )

const clientAuthSchema = z
  .strictObject({
    ca: text.describe(
      'File with the certificates of the authorities (PEM), relative to this file.',
    ),
    verify: z
      .enum(['required', 'optional'])
      .default('required')
      .describe(
        '`required`: requests of clients without a valid certificate get 403. `optional`: they are served, without the headers below.',
      ),
    subjectHeader: passedName(fieldName)
      .optional()
      .describe(
        'Request header that tells the target the subject of the certificate: `CN=ann,O=Shop`. Clients cannot set it.',
      ),
    certificateHeader: passedName(fieldName)
      .optional()
      .describe(
        'Request header with the whole certificate, such as `Client-Cert`. Clients cannot set it.',
      ),
    chainHeader: passedName(fieldName)
      .optional()
      .describe(
        'Request header with the rest of the chain, such as `Client-Cert-Chain`. Clients cannot set it. With it, TLS sessions are not resumed.',
      ),
    certificateFormat: z
      .enum(['rfc9440', 'pem'])
      .optional()
      .describe(
        'Format of `certificateHeader` and `chainHeader`. `rfc9440` (default): DER in Base64 between colons. `pem`: percent-encoded PEM, as nginx sends it.',
      ),
  })
  .describe('Asks clients for certificates (mutual TLS). Absent: clients need none.')

function hasCipher(ciphers: string): boolean {
  try {
    process.getBuiltinModule('node:tls').createSecureContext({ ciphers })
    return true
  } catch {
    return false
  }
}

const tlsSettings = z.strictObject({
  certificates: z
    .array(z.strictObject(certificateFiles))
    .max(20_000)
    .default([])
    .describe(
      'Selected by SNI; the first is the default. Required without `acme`. Changed files are reloaded for new connections.',
    ),
  acme: acmeSchema.optional(),
  clientAuth: clientAuthSchema.optional(),
  minVersion: z.enum(['TLSv1.2', 'TLSv1.3']).default('TLSv1.2').describe('Minimum TLS version.'),
  ciphers: text
    .refine(
      hasCipher,
      'names no cipher that Node.js has; write names of `openssl ciphers`, with `:` between them',
    )
    // Node takes these names for those of TLS 1.3, and then every handshake fails.
    .refine(
      (ciphers) => !ciphers.includes('_WITH_'),
      'has the IANA name of a cipher suite, but Node.js needs another name; write that of OpenSSL, such as `ECDHE-RSA-AES128-GCM-SHA256`; `openssl ciphers -stdname` lists both',
    )
    .optional()
    .describe(
      'Cipher list in the format of OpenSSL. Names that begin with `TLS_` select the ciphers of TLS 1.3. Default: those of Node.js.',
    ),
  redirectHttp: z
    .boolean()
    .default(false)
    .describe('Redirects plain requests at this port to `https`. Otherwise they get 400.'),
})

const hasCertificate = (tls: { certificates: unknown[]; acme?: unknown }): boolean =>
  tls.certificates.length > 0 || tls.acme !== undefined
const NO_CERTIFICATE = 'needs `certificates` or `acme`'

const tlsSchema = tlsSettings
  .refine(hasCertificate, NO_CERTIFICATE)
  .describe('Accepts HTTPS and WSS. Default: no encryption.')

const tcpTls = tlsSettings
  .omit({ redirectHttp: true })
  .extend({
    alpn: z
      .array(
        z
          .string()
          .regex(/^[!-~]{1,255}$/, 'must be the name of one ALPN protocol, such as `postgresql`')
          .refine(
            (name) => name !== 'acme-tls/1',
            'is reserved for ACME challenges, which `acme` answers by itself',
          ),
      )
      .min(1)
      .max(100)
      .optional()
      .describe(
        'ALPN protocols, the preferred one first, such as `postgresql` or `mqtt`. A client that offers only others is refused; a client that offers none is served. The target is not told the choice. Absent: none is negotiated.',
      ),
    clientAuth: clientAuthSchema
      .pick({ ca: true })
      .extend({
        verify: clientAuthSchema.shape.verify.describe(
          '`required`: clients without a valid certificate are reset. `optional`: they are served.',
        ),
      })
      .describe(clientAuthSchema.description!)
      .optional(),
  })
  .refine(hasCertificate, NO_CERTIFICATE)
  .describe(
    'Terminates TLS: the target gets the decrypted bytes. It has the keys of an HTTP listener, without `redirectHttp` and the headers of `clientAuth`. `alpn` lists the ALPN protocols, such as `[postgresql]`. Absent: the bytes pass unchanged.',
  )
  .optional()

/** Options of every listener. */
const base = {
  name: label
    .optional()
    .describe(
      'Name for the `listener` of routes, and for the access log of TCP. Listeners may share a name.',
    ),
  proxyProtocol: z
    .strictObject({
      from: z
        .array(trustable)
        .min(1)
        .describe(
          'Addresses and subnets of the proxies that must send a PROXY header (version 1 or 2); `unix`: every client on a Unix socket. Others connect without a header.',
        ),
      timeoutMs: ms.default(3_000).describe('Maximum time in milliseconds to receive the header.'),
    })
    .optional()
    .describe('Reads the client address from a PROXY header. Default: none is accepted.'),
  mode: z
    .string()
    .regex(/^0?[0-7]{3}$/, 'must be three octal digits, as in 660')
    .optional()
    .describe('Permissions of a Unix socket, octal. Default: 660.'),
}

const tcp = z.string().describe('Address to accept raw TCP: `host:port`, or `unix:PATH`.')

const { allow, deny } = optionKeys('all')

const tcpBase = {
  allow: allow.describe(
    'Addresses and subnets that may connect; `unix`: clients on a Unix socket. Others are reset. With `proxyProtocol`, the reported address counts. Default: all.',
  ),
  deny: deny.describe('Addresses and subnets that are reset, even if `allow` contains them.'),
  ...base,
}

export const listenerSchema = z.union([
  z
    .strictObject({
      http: z
        .string()
        .describe(
          'Address to accept HTTP and WebSocket: `host:port`, `0.0.0.0:80` for every IPv4 address, `[::]:80` for every IPv6 address and every IPv4 address that no other listener uses, or `unix:PATH` for a Unix socket.',
        ),
      tls: tlsSchema.optional(),
      scheme: z
        .enum(['https'])
        .optional()
        .describe(
          '`https`: a TCP balancer in front of the listener terminates TLS for all clients, so their requests count as HTTPS. Default: only with `tls`, or if a PROXY header or a trusted proxy says so.',
        ),
      http2: z
        .boolean()
        .optional()
        .describe(
          'Also accepts HTTP/2: by ALPN with `tls`, or else as h2c with prior knowledge. Default: `true` with `tls`, else `false`.',
        ),
      ...base,
    })
    .describe('Accepts HTTP requests and WebSockets, which `routes` direct.'),
  z
    .strictObject({
      tcp,
      ...tcpBackendKeys,
      tls: tcpTls,
      ...tcpBase,
    })
    .describe('Forwards each TCP connection to one of its upstreams.'),
  z
    .strictObject({
      tcp,
      sni: z
        .array(
          z
            .strictObject({
              names: z
                .array(
                  hostName.regex(
                    /^(\*\.)?[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/,
                    'must be a name without a port, as in shop.example or *.shop.example',
                  ),
                )
                .min(1)
                .max(1_000)
                .describe('Server names. `*.example.com` matches one label in place of the `*`.'),
              alpn: z
                .array(z.string().min(1).max(255))
                .min(1)
                .optional()
                .describe(
                  'Matches only clients that offer one of these ALPN protocols, such as `h2`.',
                ),
              upstreams: tcpUpstreams
                .min(1)
                .optional()
                .describe(
                  'The servers for these names, with the `health` and other settings of the listener.',
                ),
              backend: backendName.optional(),
            })
            .refine(
              ({ upstreams, backend }) => (upstreams ?? backend) !== undefined,
              'needs `upstreams` or `backend`',
            )
            .describe('Upstreams for some server names. The first entry that matches is used.'),
        )
        .min(1)
        .max(1_000)
        .describe('Routes by server name without decrypting. The upstreams hold the certificates.'),
      ...tcpBackendKeys,
      backend: backendName.optional(),
      upstreams: tcpUpstreams
        .default([])
        .describe(
          'Upstreams for connections that match no entry, including those without TLS. Empty: these connections are closed.',
        ),
      helloWaitMs: ms
        .default(2_000)
        .describe(
          'Time in milliseconds after which a client that has sent nothing goes to `upstreams`. Clients of servers that speak first, such as SMTP and MySQL, wait that long. It cannot exceed `front.headTimeoutMs`.',
        ),
      ...tcpBase,
    })
    .describe('Forwards TLS connections by server name.'),
  z
    .strictObject({
      tcp,
      worker: z
        .string()
        .describe(
          'Module of a worker class, relative to this file. The worker receives the bytes of each connection.',
        ),
      key: z
        .string()
        .min(1)
        .max(KEY_BYTES_MAX)
        .describe(
          'Key of the worker. `:address` stands for the client address and `:port` for the port of the listener.',
        ),
      tls: tcpTls,
      ...tcpBase,
    })
    .describe('Forwards each connection to a worker.'),
  z
    .strictObject({ tcp, backend: backendName, tls: tcpTls, ...tcpBase })
    .describe('Forwards each TCP connection to a named group of servers.'),
])

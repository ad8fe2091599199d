/** Listeners: the addresses where the fronts accept clients. */
import { z } from 'zod'
import { isSubnet, UNIX_PEER } from '../../base/address.ts'
import { KEY_BYTES_MAX } from '../../base/identity.ts'
import { passedName } from '../../route/logins/login.ts'
import { listenerHealthSchema } from './health.ts'
import { asciiHost, certificateFiles, fieldName, ms, proxyVersion, text, weight } from './values.ts'

export const trustable = z.string().refine((text) => text === UNIX_PEER || isSubnet(text), {
  error: ({ input }) =>
    input === 'localhost'
      ? 'is a host name; write `127.0.0.1` and `::1`'
      : 'must be an address or a subnet, as in 10.0.0.0/8, or `unix`',
})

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
      .max(100)
      .describe('Host names. Each gets a certificate of its own.'),
    email: z
      .email('must be an email address, as in admin@shop.example')
      .optional()
      .describe('Address for messages of the certificate authority.'),
    directory: z
      .url({ protocol: /^https$/, error: 'must be an https:// URL' })
      .default('https://acme-v02.api.letsencrypt.org/directory')
      .describe("ACME directory of the certificate authority. Default: Let's Encrypt."),
    externalAccount: z
      .strictObject({
        id: text.describe('Key identifier (`kid`).'),
        key: z
          .string()
          .regex(/^[\w-]+=*$/, 'must be base64url, as the authority shows it')
          .describe('HMAC key.'),
      })
      .optional()
      .describe(
        'Account at the authority that certificates are ordered for (External Account Binding). ZeroSSL, Google and others require it.',
      ),
  })
  .describe(
    'Obtains and renews certificates by ACME. The authority has to reach a listener with TLS at port 443 of each domain, or one without TLS at port 80. The use accepts the terms of service of the authority.',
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
        '`required`: requests of clients without a valid certificate get 403. `optional`: they are served, without `subjectHeader`.',
      ),
    subjectHeader: passedName(fieldName)
      .optional()
      .describe(
        'Request header that tells the target the subject of the certificate: `CN=ann,O=Shop`. Clients cannot set it.',
      ),
  })
  .describe('Asks clients for certificates (mutual TLS). Absent: clients need none.')

const tlsSchema = z
  .strictObject({
    certificates: z
      .array(z.strictObject(certificateFiles))
      .max(1_000)
      .default([])
      .describe(
        'Certificates, selected by the host name that the client requests (SNI); the first one is the default. Required without `acme`. Files that change are reloaded; open connections are not affected.',
      ),
    acme: acmeSchema.optional(),
    clientAuth: clientAuthSchema.optional(),
    minVersion: z.enum(['TLSv1.2', 'TLSv1.3']).default('TLSv1.2').describe('Minimum TLS version.'),
    redirectHttp: z
      .boolean()
      .default(false)
      .describe(
        'Redirects requests that come to this port without TLS to the same URL with `https`. Default: they get 400.',
      ),
  })
  .refine(({ certificates, acme }) => certificates.length > 0 || acme !== undefined, {
    error: 'needs `certificates` or `acme`',
  })
  .describe('Enables TLS: the listener accepts HTTPS and WSS. Absent: no encryption.')

/** Options of every listener. */
const base = {
  proxyProtocol: z
    .strictObject({
      from: z
        .array(trustable)
        .min(1)
        .describe(
          'Addresses and subnets of the proxies that must send a PROXY header (version 1 or 2); `unix`: every client on a Unix socket. Connections from other addresses are accepted without one.',
        ),
      timeoutMs: ms.default(3_000).describe('Maximum time in milliseconds to receive the header.'),
    })
    .optional()
    .describe(
      'Reads the client address from the PROXY protocol header. Absent: PROXY headers are not accepted.',
    ),
  mode: z
    .string()
    .regex(/^0?[0-7]{3}$/, 'must be three octal digits, as in 660')
    .optional()
    .describe('Permissions of a Unix socket, octal. Default: 660.'),
}

const tcp = z.string().describe('Address to accept raw TCP: `host:port`, or `unix:PATH`.')

const tcpUrl = z
  .string()
  .describe(
    '`tcp://host:port`, `tcp://_service._tcp.domain` for the servers of SRV records, or `unix:/path`.',
  )

const tcpUpstreams = z.array(
  z.union([
    tcpUrl,
    z.strictObject({
      url: z
        .union([tcpUrl, z.array(tcpUrl).min(1)])
        .describe(
          'A server, or a list of servers; a new connection goes to the one with the fewest connections.',
        ),
      weight: weight.describe(
        'Relative share of new connections. Default: 1 when another entry has a weight. 0: none. When no entry has a weight, each connection goes to the server with the fewest.',
      ),
    }),
  ]),
)

const sendProxyProtocol = proxyVersion.describe(
  'Sends the client address to the servers in a PROXY header of this version. Absent: no header.',
)

export const listenerSchema = z.union([
  z
    .strictObject({
      http: z
        .string()
        .describe(
          'Address to accept HTTP and WebSocket: `host:port`, `0.0.0.0:80` for every IPv4 address, `[::]:80` for every IPv6 address and those of IPv4 that no other listener has, or `unix:PATH` for a Unix socket.',
        ),
      tls: tlsSchema.optional(),
      scheme: z
        .enum(['https'])
        .optional()
        .describe(
          '`https`: a TCP balancer before the listener ends the TLS of all its clients, so their requests count as HTTPS. Absent: only requests with `tls`, and those of which a PROXY header or a trusted proxy says so.',
        ),
      http2: z
        .boolean()
        .optional()
        .describe(
          'Enables HTTP/2 in addition to HTTP/1.1. With `tls` the client chooses by ALPN, and the default is `true`. Without `tls` the default is `false`, and `true` accepts h2c with prior knowledge.',
        ),
      ...base,
    })
    .describe('Accepts HTTP requests and WebSockets, which `routes` direct.'),
  z
    .strictObject({
      tcp,
      upstreams: tcpUpstreams.min(1).describe('The servers that receive the connections.'),
      sendProxyProtocol,
      health: listenerHealthSchema.optional(),
      ...base,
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
              upstreams: tcpUpstreams.min(1).describe('The servers for these names.'),
            })
            .describe('Upstreams for some server names. The first entry that matches is used.'),
        )
        .min(1)
        .max(1_000)
        .describe(
          'Routes TLS connections by server name (SNI) without decrypting them. The upstream servers hold the certificates.',
        ),
      upstreams: tcpUpstreams
        .default([])
        .describe(
          'Upstreams for connections that match no entry, including those without TLS. Empty: these connections are closed.',
        ),
      helloWaitMs: ms
        .default(2_000)
        .describe(
          'Time in milliseconds after which a client that has sent nothing goes to `upstreams`. Clients of servers that speak first, such as SMTP and MySQL, wait that long. At most `front.headTimeoutMs` applies.',
        ),
      sendProxyProtocol,
      health: listenerHealthSchema.optional(),
      ...base,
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
      ...base,
    })
    .describe('Forwards each connection to a worker, on whichever node it runs.'),
])

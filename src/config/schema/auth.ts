/** `auth` of a route: who may use it, and how they prove who they are. */
import { z } from 'zod'
import { isPasswordHash } from '../../base/passwords.ts'
import { COOKIE_NAME, fieldName, quantity, text } from './values.ts'

/** Headers that only the front writes, and those about the body. Many services name the user in `X-Forwarded-User`. */
const NOT_PASSED =
  /^(aries-.*|connection|content-.*|cookie|expect|forwarded|host|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade|via|x-forwarded-(?:for|host|proto))$/i

export const passedName = fieldName.refine(
  (name) => !NOT_PASSED.test(name),
  'can only be set by the front',
)

/** Returns why the front cannot request `text`; undefined when it can. */
function urlWords(text: string): string | undefined {
  const url = URL.parse(text)
  if (url === null || !/^https?:$/.test(url.protocol)) return 'must be an http or https URL'
  if (url.username !== '' || url.password !== '') return 'must not contain a user or password'
  return undefined
}

const urlSchema = z.string().refine((text) => urlWords(text) === undefined, {
  error: ({ input }) => urlWords(String(input)) ?? '',
})

const timeout = quantity('ms', 1, 60_000).default(5_000)

const basicSchema = z.strictObject({
  users: z
    .record(
      z.string().regex(/^[^:\p{Cc}]{1,255}$/u, 'is not a valid user name: it must not contain `:`'),
      z
        .string()
        .refine(
          isPasswordHash,
          'must be a hash from `aries hash-password`; other kinds are not supported',
        ),
    )
    .refine((users) => Object.keys(users).length > 0, 'needs a user')
    .describe('Names of the users, and the hashes of their passwords from `aries hash-password`.'),
  realm: z
    .string()
    .regex(/^[ !#-[\]-~]{1,100}$/, 'must be printable ASCII without `"` and `\\`')
    .default('Login')
    .describe('Text that browsers may show when they ask for the password.'),
  userHeader: passedName
    .optional()
    .describe('Request header that tells the target the name of the user, such as `X-User`.'),
})

/** One text, or several of which one has to match. */
const oneOf = z.union([text, z.array(text).min(1).max(100)]).optional()

const jwtSchema = z.strictObject({
  jwks: urlSchema.describe(
    'URL of the public keys of the issuer (a JSON Web Key Set). They are loaded at the first request, and again when they are 10 minutes old.',
  ),
  issuer: oneOf.describe('Required `iss` of the tokens, or a list of which one is. Absent: any.'),
  audience: oneOf.describe(
    'Required `aud` of the tokens, or a list of which one is. Absent: any, also tokens for other services.',
  ),
  claims: z
    .record(text, z.string())
    .optional()
    .describe(
      'Required claims. A claim with a list, or with words like `scope`, must contain the value. Names can have dots: `realm_access.roles`.',
    ),
  cookie: z
    .string()
    .regex(COOKIE_NAME, 'is not a valid cookie name')
    .optional()
    .describe(
      'Cookie with the token, for requests without `Authorization: Bearer`. Browsers cannot send that header with a WebSocket.',
    ),
  headers: z
    .record(passedName, text)
    .default({})
    .describe('Request headers for the target, each with the claim that it contains.'),
  timeoutMs: timeout.describe('Time to load the keys.'),
})

/** With several, the issuer of a token says whose keys have signed it. */
const jwtListSchema = z
  .array(jwtSchema)
  .min(1)
  .max(20)
  .superRefine((all, context) => {
    for (const [index, { issuer }] of all.entries()) {
      if (issuer !== undefined || all.length === 1) continue
      const message = 'is required with several providers'
      context.addIssue({ code: 'custom', path: [index, 'issuer'], message })
    }
  })

const forwardSchema = z.strictObject({
  url: urlSchema.describe(
    'URL that is asked about each request. It gets a GET with the headers of the client, and with `X-Forwarded-Method`, `-Proto`, `-Host`, `-Uri` and `-For`. With a status from 200 to 299 the request passes. Any other response goes to the client.',
  ),
  headers: z
    .array(passedName)
    .max(100)
    .default([])
    .describe('Headers of the response that the target gets, such as `Remote-User`.'),
  timeoutMs: timeout.describe('Time for the response.'),
})

export const authSchema = z.union([
  z
    .strictObject({ basic: basicSchema.describe('Users with passwords.') })
    .describe('Asks for a user name and a password (HTTP Basic).'),
  z
    .strictObject({
      jwt: z
        .union([jwtSchema, jwtListSchema])
        .describe('Which tokens are accepted. With several providers, a list.'),
    })
    .describe('Requires a signed token (JWT) of an identity provider.'),
  z
    .strictObject({ forward: forwardSchema.describe('The service that decides.') })
    .describe('Asks another service about each request, such as Authelia or oauth2-proxy.'),
])

export type AuthConfig = z.output<typeof authSchema>
export type BasicConfig = z.output<typeof basicSchema>
export type JwtConfig = z.output<typeof jwtSchema>
export type ForwardConfig = z.output<typeof forwardSchema>

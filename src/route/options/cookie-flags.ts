/** Sets the attributes of the cookies that a target sends. */
import { SAME_SITE } from '../headers.ts'
import { routeOption, type Settings, type Values } from '../option.ts'
import type { Step } from '../step.ts'

const schema = ({ z, fieldName }: Values) => ({
  cookieFlags: z
    .record(
      fieldName,
      z.strictObject({
        secure: z.boolean().optional().describe('Adds or removes `Secure`.'),
        httpOnly: z.boolean().optional().describe('Adds or removes `HttpOnly`.'),
        sameSite: z.enum(['strict', 'lax', 'none']).optional().describe('Sets `SameSite`.'),
      }),
    )
    .optional()
    .describe(
      "Attributes for the cookies of the target, by name. `'*'` stands for all other cookies. Other attributes stay.",
    ),
})

type Flags = NonNullable<Settings<typeof schema>['cookieFlags']>[string]

export const cookieFlags = routeOption({
  on: 'forwarding',
  schema,
  step({ cookieFlags }): Step | undefined {
    if (cookieFlags === undefined) return undefined
    const byName = new Map(Object.entries(cookieFlags))
    return {
      response({ fields }) {
        if (!fields.has('set-cookie')) return
        const lines = fields.pairs().filter(([name]) => name.toLowerCase() === 'set-cookie')
        fields.remove('set-cookie')
        for (const [name, line] of lines) {
          const flags = byName.get(nameIn(line)) ?? byName.get('*')
          fields.add(name, flags === undefined ? line : withFlags(line, flags))
        }
      },
    }
  },
})

function withFlags(line: string, { secure, httpOnly, sameSite }: Flags): string {
  const wanted = new Map([
    ['secure', secure && 'Secure'],
    ['httponly', httpOnly && 'HttpOnly'],
    ['samesite', sameSite && `SameSite=${SAME_SITE[sameSite]}`],
  ])
  const [cookie, ...attributes] = line.split(';')
  const kept = attributes.filter(
    (each) => each !== '' && wanted.get(nameIn(each).toLowerCase()) === undefined,
  )
  return [[cookie, ...kept].join(';'), ...[...wanted.values()].filter(Boolean)].join('; ')
}

function nameIn(pair: string): string {
  return pair.split('=', 1)[0]!.trim()
}

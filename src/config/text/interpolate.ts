import { cleanValue, valueProblem } from '../../base/text.ts'

export type Environment = Readonly<Record<string, string | undefined>>

const PLACEHOLDER = /\$\$\{|\$\{([^}]*)\}?/g
const EXPRESSION = /^([A-Za-z_][A-Za-z0-9_]*)(?::-((?:(?!\$\{)[\s\S])*))?$/

const MALFORMED = `\`$\{\` begins neither \`$\{VAR}\` nor \`$\{VAR:-default}\`; write \`$$\{\` to keep it as text`

interface Interpolated {
  readonly text: string
  /** Why placeholders could not be replaced. Never contains values from the environment. */
  readonly problems: readonly string[]
}

/**
 * Replaces `${VAR}` and `${VAR:-default}`. As in a shell, the default applies if VAR is unset or
 * empty. `$${` is an escaped `${`. This works on parsed scalars, so environment values cannot
 * change the structure of the file. `clean`: what is taken of each value.
 */
export function interpolate(text: string, env: Environment, clean = cleanValue): Interpolated {
  const problems: string[] = []
  const filled = text.replace(PLACEHOLDER, (whole, expression: string | undefined) => {
    if (whole === '$${') return '${'
    const match = whole.endsWith('}') ? EXPRESSION.exec(expression ?? '') : null
    if (!match) {
      problems.push(MALFORMED)
      return ''
    }
    const [, name, fallback] = match
    const given = env[name!]
    const value = given && clean(given)
    const garbled = value && valueProblem(name!, value)
    if (garbled) problems.push(garbled)
    if (fallback !== undefined) return value === undefined || value === '' ? fallback : value
    if (value === undefined) {
      problems.push(
        `the environment variable ${name} is not set; set it, or write \`\${${name}:-default}\``,
      )
    }
    return value ?? ''
  })
  return { text: filled, problems }
}

/** Like `interpolate`, with each value exactly as the environment has it. */
export function verbatim(text: string, env: Environment): string {
  return interpolate(text, env, (value) => value).text
}

export function variablesIn(text: string): string[] {
  return Array.from(text.matchAll(PLACEHOLDER)).flatMap(
    ([, expression = '']) => EXPRESSION.exec(expression)?.[1] ?? [],
  )
}

/** The name of a variable without braces, which is not replaced. */
export function bareVariable(text: string, env: Environment): string | undefined {
  const name = /\$([A-Z][A-Z0-9_]{2,})/.exec(text)?.[1]
  const isReference = name !== undefined && (text === `$${name}` || env[name] !== undefined)
  return isReference ? name : undefined
}

/** Characters that end a plain YAML scalar, and the noncharacters that replace them during parsing. */
const MASKED = '{}[],:#'
const MASKS = '\ufdd0\ufdd1\ufdd2\ufdd3\ufdd4\ufdd5\ufdd6'

/** Masks each `${VAR:-default}`, so that YAML reads it as one scalar. Keeps the length. */
export function maskVariables(yaml: string): string {
  return yaml.replace(/\$\{[^}\n]*\}/g, (variable) =>
    variable.replace(/[{}[\],:#]/g, (sign) => MASKS.charAt(MASKED.indexOf(sign))),
  )
}

/** Restores the masked characters of a parsed scalar. */
export function unmask(text: string): string {
  return text.replace(/[\ufdd0-\ufdd6]/g, (mask) => MASKED.charAt(MASKS.indexOf(mask)))
}

/** A parser for the XML of S3, which has no relevant attributes and no nested elements of the same name. */

export function partsIn(xml: string, name: string): string[] {
  return Array.from(
    xml.matchAll(new RegExp(`<${name}>([^]*?)</${name}>`, 'g')),
    ([, part]) => part!,
  )
}

export function textIn(xml: string, name: string): string | undefined {
  return partsIn(xml, name)[0]?.replace(REFERENCE, (all, entity: string) => {
    const [, hex, decimal] = /^#(?:x(.+)|(.+))$/.exec(entity) ?? []
    if (hex ?? decimal) return String.fromCodePoint(Number(hex ? `0x${hex}` : decimal))
    return ENTITIES[entity] ?? all
  })
}

/** Whether the root element has ended. A page of HTML comes from a server that is no store. */
export function isWhole(xml: string): boolean {
  const [, root, isEmpty] = /<([\w:]+)[^>]*?(\/)?>/.exec(xml) ?? []
  if (root === undefined || root.toLowerCase() === 'html') return false
  return isEmpty !== undefined || xml.includes(`</${root}>`)
}

const REFERENCE = /&(#x[\da-f]{1,5}|#\d{1,6}|\w+);/gi
const ENTITIES: Readonly<Record<string, string>> = {
  amp: '&',
  apos: "'",
  gt: '>',
  lt: '<',
  quot: '"',
}

export function escaped(text: string): string {
  return text.toWellFormed().replace(/[^\w ./-]/gu, (sign) => `&#${sign.codePointAt(0)};`)
}

/**
 * Writes the values of a handover as JSON. Each array begins with the name of its type, so no data can be mistaken for a
 * type. A keeper outlives many releases, so the types here cannot change, and a message can have no others.
 */
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json }

export function toJson(value: unknown): Json {
  if (value === undefined) return ['undefined']
  if (typeof value === 'number' && !Number.isFinite(value)) return ['number', String(value)]
  if (typeof value !== 'object' || value === null) return value as Json
  if (Array.isArray(value)) return ['array', Array.from(value, toJson)]
  if (value instanceof Map) return ['map', Array.from(value, toJson)]
  if (value instanceof Set) return ['set', Array.from(value, toJson)]
  if (value instanceof Uint8Array) return ['bytes', Buffer.from(value).toString('base64')]
  return mapValues(value as Record<string, unknown>, toJson)
}

export function fromJson(json: Json): unknown {
  if (typeof json !== 'object' || json === null) return json
  if (!Array.isArray(json)) return mapValues(json, fromJson)
  const [type, content] = json
  if (type === 'undefined') return undefined
  if (type === 'number') return Number(content)
  if (type === 'bytes') return Buffer.from(content as string, 'base64')
  const items = (content as Json[]).map(fromJson)
  if (type === 'map') return new Map(items as [unknown, unknown][])
  return type === 'set' ? new Set(items) : items
}

function mapValues<From, To>(
  object: Record<string, From>,
  change: (value: From) => To,
): Record<string, To> {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value)]))
}

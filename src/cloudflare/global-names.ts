/** Globals of Cloudflare's runtime that Node lacks or has differently, and those that polyfills replace. */
export const GLOBAL_NAMES = [
  'Buffer',
  'caches',
  'clearImmediate',
  'clearInterval',
  'clearTimeout',
  'crypto',
  'fetch',
  'FixedLengthStream',
  'Headers',
  'IdentityTransformStream',
  'performance',
  'process',
  'Request',
  'Response',
  'scheduler',
  'setImmediate',
  'setInterval',
  'setTimeout',
  'WebSocket',
  'WebSocketPair',
  'WebSocketRequestResponsePair',
] as const

export type GlobalName = (typeof GLOBAL_NAMES)[number]

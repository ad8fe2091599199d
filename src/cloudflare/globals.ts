/** Globals of Cloudflare's runtime that Node lacks or has differently. */
export { ownCrypto as crypto } from './crypto.ts'
export { FixedLengthStream, IdentityTransformStream } from './http/byte-streams.ts'
export {
  clearTimeout as clearInterval,
  clearTimeout,
  fetch,
  scheduler,
  setInterval,
  setTimeout,
} from './http/external.ts'
export { ProjectHeaders as Headers } from './http/headers.ts'
export { ProjectRequest as Request } from './http/request.ts'
export { ProjectResponse as Response } from './http/response.ts'
export {
  ProjectWebSocket as WebSocket,
  WebSocketPair,
  WebSocketRequestResponsePair,
} from './http/web-socket.ts'
export { process } from './settings.ts'

const cache = {
  match: async () => undefined,
  put: async () => undefined,
  delete: async () => false,
}
export const caches = { default: cache, open: async () => cache }

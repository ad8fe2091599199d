import type { IncomingMessage, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { liftTimeLimit } from '../../admin/request-limit.ts'
import { sendStream } from '../../wire/send-stream.ts'
import type { FollowMode, Jobs } from './jobs.ts'

const OUTPUT_TYPE = 'application/x-aries-output'

const OUTPUT = /^\/output\/([a-z0-9]{1,32})\?from=(\d{1,15})(?:&follow=(true|whole))?$/
const INPUT = /^\/input\/([a-z0-9]{1,32})$/

/**
 * Serves `GET /output/<job>?from=<byte>[&follow=true|whole]` and `POST /input/<job>` on the data
 * port of the node that runs the job. False when the request is for neither.
 */
export async function serveJobStream(
  jobs: Jobs,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<boolean> {
  const { url = '', method } = request
  const [, output, from, follow] = (method === 'GET' && OUTPUT.exec(url)) || []
  if (output !== undefined) {
    const isRead = (): boolean => !response.destroyed
    const live = follow === 'whole' ? jobs.own.consoles.get(output)?.takeOutput() : undefined
    const frames =
      live ??
      Readable.from(jobs.output(output, Number(from), (follow ?? 'false') as FollowMode, isRead))
    response.writeHead(200, { 'content-type': OUTPUT_TYPE })
    response.flushHeaders()
    await sendStream(frames, response)
    return true
  }
  const [, input] = (method === 'POST' && INPUT.exec(url)) || []
  if (input === undefined) return false
  liftTimeLimit(request)
  await jobs.input(input, request)
  // Input that the job did not take would be parsed as the next request.
  const connection = request.complete ? 'keep-alive' : 'close'
  response.writeHead(200, { 'content-type': 'application/json', connection })
  response.end('{}')
  return true
}

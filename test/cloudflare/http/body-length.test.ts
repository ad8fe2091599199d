import { text } from 'node:stream/consumers'
import t from 'tap'
import { lengthOf } from '../../../src/cloudflare/http/body-length.ts'
import { FixedLengthStream, fetch, Request, Response } from '../../../src/cloudflare/index.ts'
import { fieldsOf, ReceivedRequest } from '../../../src/worker/request.ts'
import { serve } from '../../helpers/servers.ts'

function fixed(content: string): ReadableStream {
  const { readable, writable } = new FixedLengthStream(content.length)
  void new Blob([content]).stream().pipeTo(writable)
  return readable
}

/** A client's request with this body. */
function received(body: string): Request {
  return new ReceivedRequest({
    method: 'POST',
    proto: 'http',
    host: 'a',
    target: '/',
    body: Buffer.from(body),
    headers: fieldsOf([['content-length', String(body.length)]]),
  })
}

t.test('bodies have the length that their headers say', async (t) => {
  const headers = { 'content-length': '5' }
  t.equal(lengthOf(received('hello').body!), 5)
  const encoded = { ...headers, 'content-encoding': 'gzip' }
  t.equal(lengthOf(new Response('hello', { headers }).body!), 5)
  t.equal(lengthOf(new Response('hello', { headers: encoded }).body!), undefined)
})

t.test('streams are sent with their length, and others in chunks', async (t) => {
  const { url } = await serve(t, async (request, response) => {
    const { 'content-length': length = 'chunks' } = request.headers
    response.end(`${length}: ${await text(request)}`)
  })
  const said = async (body: ReadableStream): Promise<string> => {
    return (await fetch(url, { method: 'POST', body })).text()
  }
  t.equal(await said(fixed('hello')), '5: hello')
  t.equal(await said(fixed('hello').pipeThrough(new TransformStream())), 'chunks: hello')
  const request = new Request(url, { method: 'POST', body: fixed('hello') })
  t.equal(await (await fetch(request)).text(), '5: hello')
  t.equal(new Response(fixed('hello')).headers.get('content-length'), '5')

  // Headers are often those of another body.
  const changed = fixed('hello').pipeThrough(new TransformStream())
  t.equal(new Response(changed, received('hi')).headers.get('content-length'), null)
  const more = { method: 'POST', headers: received('hi').headers, body: 'hello' }
  t.equal(await (await fetch(url, more)).text(), '5: hello')
  t.equal(await (await fetch(new Request(url, received('hello')))).text(), '5: hello')
})

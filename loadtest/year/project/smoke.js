/** The `push.check` of the shop: it asks each program that speaks HTTP once, with a key of its own. */
import assert from 'node:assert'
import { once } from 'node:events'
import { request } from 'node:https'
import { text } from 'node:stream/consumers'

const KEY = 'smoke'

async function ask(path, body) {
  const options = { method: body ? 'POST' : 'GET', headers: { host: 'shop.example' } }
  const [response] = await once(request(process.env.SHOP_URL + path, options).end(body), 'response')
  assert.equal(response.statusCode, 200, `${path} gets ${response.statusCode}`)
  return text(response)
}

async function visit() {
  const [, script] = /src="(.*?)"/.exec(await ask('/site/'))
  const { answer } = await import(`data:text/javascript,${encodeURIComponent(await ask(script))}`)
  return answer(KEY)
}

// The second token comes after a second, so the test takes that long whether it passes or fails.
const results = await Promise.allSettled([
  ask(`/tokens?key=${KEY}&count=2&beganMs=${Date.now()}`),
  visit(),
  ...['api', 'command'].map((name) => ask(`/${name}?key=${KEY}`)),
  ...['account', 'order', 'reminders'].map((name) => ask(`/${name}/${KEY}`, KEY)),
])
for (const { value, reason } of results) {
  assert.ifError(reason)
  assert.match(value, /^(data: )?right/)
}

/** The streamed responses of a Durable Object finish through a deploy. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { objects, startProject } from '../../helpers/project-cluster.ts'
import { begin, command, cutResponses, prints } from './answers.ts'

const gates = t.testdir()

const INDEX = `import { DurableObject } from 'cloudflare:workers'
import { existsSync } from 'node:fs'

export class Chat extends DurableObject {
  async fetch(request) {
    const { pathname, searchParams } = new URL(request.url)
    if (pathname === '/saved') return Response.json((await this.ctx.storage.get('saved')) ?? 0)
    const { readable, writable } = new TransformStream()
    void this.answer(writable.getWriter(), pathname, searchParams.has('saves'))
    return new Response(readable, { headers: { 'content-type': 'text/event-stream' } })
  }

  async answer(writer, gate, saves) {
    const write = (text) => writer.write(new TextEncoder().encode(text))
    try {
      await write('first,')
      while (!existsSync(${JSON.stringify(gates)} + gate)) await scheduler.wait(20)
      if (saves) await this.ctx.storage.put('saved', gate)
      await write('last')
    } catch {}
    await writer.close().catch(() => undefined)
  }
}

export default { fetch: (request, env) => env.CHAT.getByName('one').fetch(request) }
`

t.test('a Durable Object finishes its responses', async (t) => {
  const wrangler = { ...objects('Chat'), compatibility_flags: ['nodejs_compat'] }
  const project = { wrangler, files: { 'index.ts': INDEX } }
  const cluster = await startProject(t, project)
  const open = (gate: string): void => writeFileSync(join(gates, gate), '')
  const early = await begin(`${cluster.url}/early?saves`)
  const events = await begin(`${cluster.url}/never`, 'GET')
  const deploy = command(cluster, 'deploy')
  await prints(deploy, /waits for running work: responses of Chat\/one/)
  const late = await begin(`${cluster.url}/late`)
  const lateSaving = await begin(`${cluster.url}/late?saves`)
  open('early')
  t.equal(await early.ended, 'first,last')
  t.equal((await deploy.ended).code, 0)
  t.equal(await events.ended, 'first,')
  open('late')
  t.equal(await late.ended, 'first,last', 'its timers go on in the old process')
  t.equal(await lateSaving.ended, 'cut', 'a response that needs the storage does not look complete')
  t.equal(await (await fetch(`${cluster.url}/saved`)).json(), '/early')
  t.equal(await cutResponses(cluster), 1)
})

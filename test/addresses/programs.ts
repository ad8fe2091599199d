/** Other people's programs as clients. Each keeps one connection until `finish`, which returns what went wrong. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { runInPage } from '../helpers/browser.ts'
import { leash } from '../helpers/leash.ts'
import { serve } from '../helpers/servers.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { until } from '../helpers/until.ts'
import { PORTS } from './rig.ts'

export interface ProgramClient {
  finish(): Promise<string | undefined>
}

export function isInstalled(program: string): boolean {
  return spawnSync('sh', ['-c', `command -v ${program}`]).status === 0
}

function start(t: Teardown, program: string, args: readonly string[]) {
  const child = spawn(program, args, { stdio: 'pipe' })
  leash(child)
  t.teardown(() => child.kill())
  child.stdin.on('error', () => {})
  const run = { child, output: '', errors: '' }
  child.stdout.on('data', (data) => {
    run.output += data
  })
  child.stderr.on('data', (data) => {
    run.errors += data
  })
  return run
}

/** Asks ten times a second, with OpenSSL. */
export async function curlClient(t: Teardown, host: string): Promise<ProgramClient> {
  const url = `https://${host}:${PORTS.https}/front?[1-100000]`
  const format = '%{stderr}%{http_code} %{num_connects}\n'
  const run = start(t, 'curl', [
    '-sk',
    '--noproxy',
    '*',
    '--http1.1',
    '--rate',
    '10/s',
    '-w',
    format,
    url,
  ])
  const lines = (): string[] => run.errors.split('\n').slice(0, -1)
  await until('curl has an answer', () => lines().length > 0)
  return {
    async finish() {
      const before = lines().length
      await until('curl has another answer', () => lines().length > before + 1)
      run.child.kill()
      return lines()
        .slice(1)
        .find((line) => line !== '200 0')
    },
  }
}

/** GnuTLS. It asks for new keys before each request. */
export async function gnutlsClient(t: Teardown, host: string): Promise<ProgramClient> {
  const run = start(t, 'gnutls-cli', [
    '--insecure',
    '--inline-commands',
    '-p',
    `${PORTS.https}`,
    host,
  ])
  const ask = async (): Promise<void> => {
    const count = (text: string): number => run.output.split(text).length
    const [rekeys, answers] = [count('Rekey was completed'), count('200 OK')]
    const hasEnded = (): boolean => run.child.exitCode !== null
    run.child.stdin.write('^rekey^\n')
    await until('GnuTLS has new keys', () => hasEnded() || count('Rekey was completed') > rekeys)
    run.child.stdin.write('GET /front HTTP/1.1\r\nHost: shop.example\r\n\r\n')
    await until('GnuTLS has an answer', () => hasEnded() || count('200 OK') > answers)
  }
  let isFinishing = false
  await ask()
  const asking = (async () => {
    while (!isFinishing && run.child.exitCode === null) {
      // GnuTLS refuses more than eight KeyUpdates in a second.
      await Promise.all([ask(), new Promise((paused) => setTimeout(paused, 700))])
    }
  })()
  return {
    async finish() {
      isFinishing = true
      await asking
      await ask()
      return run.child.exitCode === null ? undefined : run.errors
    },
  }
}

/** Chromium, with BoringSSL. It has an HTTP/2 connection to the same server, which its WebSocket must not use. */
export async function browserClient(t: Teardown, host: string): Promise<ProgramClient> {
  const finishing = Promise.withResolvers<void>()
  const { server, port } = await serve(t, async (_, response) => {
    await finishing.promise
    response.writeHead(204, { 'access-control-allow-origin': '*' }).end()
  })
  const origin = `${host}:${PORTS.https}`
  const script = `
    await fetch('https://${origin}/front', { mode: 'no-cors', credentials: 'include' })
    const ws = new WebSocket('wss://${origin}/mirror/browser')
    let isFinishing = false, count = 0
    return new Promise((resolve) => {
      ws.onopen = () => {
        fetch('http://127.0.0.1:${port}/').then(() => { isFinishing = true })
        ws.send(count)
      }
      ws.onclose = ({ code }) => resolve('closed with ' + code)
      ws.onmessage = ({ data }) => {
        if (data !== String(count)) resolve(data + ' instead of ' + count)
        else if (isFinishing) resolve('')
        else setTimeout(() => ws.send(++count), 50)
      }
    })`
  const result = runInPage(t, script, { host, timeoutMs: 500_000 })
  await Promise.race([once(server, 'request'), result])
  return {
    async finish() {
      finishing.resolve()
      return (await result) || undefined
    },
  }
}

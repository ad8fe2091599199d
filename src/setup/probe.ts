/** Runs the test of `links.ts` on all machines at once. */
import { randomBytes } from 'node:crypto'
import { PassThrough, type Readable } from 'node:stream'
import { type Candidate, LINKS_SCRIPT, type Link, parseLinks } from './links.ts'

type Run = (
  destination: string,
  script: string,
  options: { args: string[]; input: Readable; onLine: (line: string) => void },
) => Promise<string>

export async function testLinks(machines: readonly Candidate[], run: Run): Promise<Link[]> {
  const token = randomBytes(8).toString('hex')
  const inputs = machines.map(() => new PassThrough())
  const endAll = (): unknown => inputs.map((input) => input.end())
  let [ready, done] = [0, 0]
  const onLine = (line: string): void => {
    if (line === 'ready' && ++ready === machines.length)
      for (const input of inputs) input.write('go\n')
    if (line === 'done' && ++done === machines.length) endAll()
  }
  const tests = machines.map(async ({ destination, hosts }, i) => {
    const targets = machines.flatMap((each, k) => (k === i ? [] : each.hosts))
    const args = [token, hosts.join(), ...targets]
    return parseLinks(
      destination,
      await run(destination, LINKS_SCRIPT, { args, input: inputs[i]!, onLine }),
    )
  })
  return (await Promise.all(tests).finally(endAll)).flat()
}

/** Responses that run until a test lets them end, and the commands that meet them. */
import { type RunningCommand, startAries } from '../../helpers/aries.ts'
import type { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

export interface Answer {
  text: string
  /** Resolves with the whole text, or with `cut` if the client has got an error. */
  readonly ended: Promise<string>
}

/** Resolves when the first bytes of the body have arrived. */
export async function begin(url: string, method = 'POST'): Promise<Answer> {
  const read = async (): Promise<string> => {
    for await (const piece of (await fetch(url, { method })).body!)
      answer.text += Buffer.from(piece).toString()
    return answer.text
  }
  const answer = { text: '', ended: read().catch(() => 'cut') }
  await until(`${url} has begun`, () => answer.text !== '')
  return answer
}

export function command(cluster: TestCluster, ...args: string[]): RunningCommand {
  return startAries([...args, '--admin', cluster.adminAddress])
}

export function prints(running: RunningCommand, words: RegExp): Promise<void> {
  return until(`the command prints ${words}`, () => words.test(running.stderr()))
}

export async function cutResponses(cluster: TestCluster): Promise<number> {
  let sum = 0
  for (const id of cluster.nodeIds) {
    const text = await (await fetch(`${cluster.adminUrl(id)}/metrics`)).text()
    sum += Number(/^aries_node_responses_cut_total\S* (\d+)$/m.exec(text)![1])
  }
  return sum
}

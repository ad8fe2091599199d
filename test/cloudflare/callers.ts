/** Code of a test that runs in a project: in its task, or in an object of the class `Runner`, bound as `RUNNER`. */
import { DurableObject } from '../../src/cloudflare/index.ts'

// biome-ignore lint/suspicious/noExplicitAny: stubs have any member
export type Any = any
type Job = (env: Any, ctx: Any) => Promise<void>

export const CALLERS = ['task', 'object'] as const
const jobs: Job[] = []

export class Runner extends DurableObject {
  run(n: number): Promise<void> {
    return jobs[n]!(this.env, this.ctx)
  }
}

/** The request that makes `runJob` run the job. */
export function requestFor(caller: (typeof CALLERS)[number], job: Job): Request {
  return new Request(`http://${caller}/${jobs.push(job) - 1}`)
}

/** The `fetch` of the project. */
export async function runJob({ url }: Request, env: Any, ctx: object): Promise<Response> {
  const { host, pathname } = new URL(url)
  const n = Number(pathname.slice(1))
  await (host === 'object' ? env.RUNNER.getByName('x').run(n) : jobs[n]!(env, ctx))
  return new Response()
}

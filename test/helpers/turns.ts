/** A worker of `aries/testing` whose turns run functions of the test. */
import { Worker } from 'aries'
import { TestWorkers } from 'aries/testing'

type Self = Worker<Record<string, unknown>>

export function turnsOfWorker() {
  const codes: ((self: Self) => unknown)[] = []
  class Runner extends Worker<Record<string, unknown>> {
    override async fetch(request: Request): Promise<Response> {
      return Response.json([request.method, request.url, await request.text()])
    }

    /** Functions cannot be arguments of calls, so the code is passed by its number. */
    async run(index: number): Promise<void> {
      await codes[index]!(this)
    }
  }
  const worker = new TestWorkers({ runner: Runner }).get('runner', 'a')
  const turn = (code: (self: Self) => unknown): Promise<void> =>
    worker.call.run(codes.push(code) - 1)
  return { turn, move: worker.move }
}

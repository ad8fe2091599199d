/** Lets several steps filter one response body. */
import type { BodyFilter, BodySink, Step } from '../../route/step.ts'

type BodyPhase = NonNullable<Step['body']>

/** Each filter gets the output of the one before, and sees the head as that has left it. */
export function chainFilters(phases: readonly BodyPhase[]): BodyPhase | undefined {
  return phases.length === 0 ? undefined : phases.reduce(chainTwo)
}

function chainTwo(openFirst: BodyPhase, openSecond: BodyPhase): BodyPhase {
  return (response, request, sink) => {
    let second: BodyFilter | undefined
    const isFull = (): boolean => first?.isFull === true || second?.isFull === true
    const resumeFirst = (): void => {
      if (second?.isFull !== true) first?.resume?.()
    }
    const last: BodySink | undefined = sink && {
      filteredData: (chunk) => sink.filteredData(chunk),
      filteredFlush: () => sink.filteredFlush(),
      filteredEnd: (trailers) => sink.filteredEnd(trailers),
      filterDrained() {
        resumeFirst()
        if (!isFull()) sink.filterDrained()
      },
      abort: (reason) => sink.abort(reason),
    }
    const between: BodySink | undefined = last && {
      ...last,
      filteredData: (chunk) => (second ? second.write(chunk) : last.filteredData(chunk)),
      filteredFlush() {
        second?.flush?.()
        return last.filteredFlush() && second?.isFull !== true
      },
      filteredEnd: (trailers) => (second ? second.end(trailers) : last.filteredEnd(trailers)),
      filterDrained() {
        if (!isFull()) sink!.filterDrained()
      },
    }
    const first = openFirst(response, request, between)
    second = openSecond(response, request, last)
    if (first === undefined || second === undefined) return first ?? second
    return {
      get isFull() {
        return isFull()
      },
      write: (chunk) => first.write(chunk),
      flush() {
        first.flush?.()
        second.flush?.()
      },
      resume() {
        second.resume?.()
        resumeFirst()
      },
      end: (trailers) => first.end(trailers),
      destroy() {
        first.destroy?.()
        second.destroy?.()
      },
    }
  }
}

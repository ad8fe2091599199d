import type { Clock, TimerHandle } from './world.ts'

/** Calls `work` with each item until `next` returns undefined, at most `concurrency` at a time. */
export async function workConcurrently<T>(
  concurrency: number,
  next: () => T | undefined,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const workOn = async (): Promise<void> => {
    for (let item = next(); item !== undefined; item = next()) await work(item)
  }
  await Promise.all(Array.from({ length: concurrency }, workOn))
}

/** Waits for something without counting against the concurrency. */
export type StepAside = (wait: Promise<void>) => Promise<void>

/**
 * Like `workConcurrently`, for work that may have to wait for minutes. Other items pass it meanwhile.
 * With `recheck`, a rise of the concurrency takes effect even while no work ends.
 */
export function workWithWaits<T>(
  concurrency: () => number,
  next: () => T | undefined,
  work: (item: T, stepAside: StepAside) => Promise<void>,
  recheck?: { readonly clock: Clock; readonly everyMs: number },
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const returning: (() => void)[] = []
  let [active, waiting] = [0, 0]
  const release = (): void => {
    active--
    fill()
  }
  const stepAside: StepAside = async (wait) => {
    waiting++
    release()
    await wait.catch(reject)
    await new Promise<void>((goOn) => {
      returning.push(goOn)
      fill()
    })
  }
  const fill = (): void => {
    while (active < concurrency()) {
      const goOn = returning.shift()
      const item = goOn ? undefined : next()
      if (!goOn && item === undefined) break
      active++
      if (goOn) {
        waiting--
        goOn()
      } else work(item!, stepAside).then(release).catch(reject)
    }
    if (active + waiting === 0) resolve()
  }
  let timer: TimerHandle | undefined
  const fillRegularly = (): void => {
    timer = recheck?.clock.after(recheck.everyMs, fillRegularly)
    fill()
  }
  fillRegularly()
  return promise.finally(() => timer?.cancel())
}

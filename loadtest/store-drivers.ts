/** Processes that commit to a store, like the hosts of a node. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import type { Drive, Driven } from './store-driver.ts'

/** Starts a process that opens the store. Resolves when it is ready. */
export async function startDriver(url: string, number: number): Promise<ChildProcess> {
  const file = new URL('./store-driver.ts', import.meta.url)
  const driver = fork(file, [url, `bench-${number}`], { execArgv: [] })
  await Promise.race([
    once(driver, 'message'),
    once(driver, 'exit').then(() => {
      throw new Error('a driver ended before it was ready')
    }),
  ])
  return driver
}

export async function endDriver(driver: ChildProcess): Promise<void> {
  if (driver.exitCode !== null) return
  const ended = once(driver, 'exit')
  driver.disconnect()
  await ended
}

export async function drive(driver: ChildProcess, load: Drive, seconds: number): Promise<Driven> {
  driver.send({ ...load, seconds })
  return (await once(driver, 'message'))[0] as Driven
}

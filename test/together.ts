/**
 * Runs the test files of its arguments one after the other in this process. They share the loaded modules and the front
 * of `sharedFront`. Each file gets a subtest when it imports `tap`, so its teardowns run at its own end.
 */
import { registerHooks } from 'node:module'
import { pathToFileURL } from 'node:url'
import type { Test } from 'tap'

// Tap would put the arguments into the names of fixture folders when it loads.
const files = process.argv.splice(2)
const { default: t } = await import('tap')

const subtests = new Map<string, Test>()
Object.assign(globalThis, { subtests })

registerHooks({
  resolve(specifier, context, next) {
    const { parentURL = '' } = context
    if (specifier !== 'tap' || !subtests.has(parentURL)) return next(specifier, context)
    const code = `export default subtests.get(${JSON.stringify(parentURL)})`
    return { url: `data:text/javascript,${encodeURIComponent(code)}`, shortCircuit: true }
  },
})

for (const file of files) {
  void t.test(file, { timeout: 0 }, async (subtest) => {
    const url = pathToFileURL(file).href
    subtests.set(url, subtest)
    await import(url)
  })
}

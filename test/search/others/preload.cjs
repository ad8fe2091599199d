// Preloaded in the front. SIGWINCH sets the clocks of its threads forward, beyond the life of a key set.
const threads = require('node:worker_threads')

const JUMP_MS = 660_000
if (threads.isMainThread) {
  if (process.env.INTERPRETED)
    require('node:v8').setFlagsFromString('--no-opt --no-maglev --no-sparkplug')
  const jumps = new Int32Array(new SharedArrayBuffer(4))
  threads.setEnvironmentData('jumps', jumps)
  process.on('SIGWINCH', () => console.log(`clock jump ${Atomics.add(jumps, 0, 1) + 1}`))
} else {
  const jumps = threads.getEnvironmentData('jumps')
  for (const clock of [Date, performance]) {
    const now = clock.now.bind(clock)
    clock.now = () => now() + JUMP_MS * Atomics.load(jumps, 0)
  }
}

// Preloaded into members, which then believe that they have `ARIES_TEST_CORES` cores, and at least 4 GiB for each.
const os = require('node:os')

const cores = Number(process.env.ARIES_TEST_CORES)
os.availableParallelism = () => cores
// They still read how much the real machine uses, so less memory would look full.
const memoryBytes = Math.max(os.totalmem(), cores * 4 * 2 ** 30)
os.totalmem = () => memoryBytes
require('node:module').syncBuiltinESMExports()

// Preloaded into members, which then believe that they have `ARIES_TEST_CORES` cores, and 4 GiB for each.
const os = require('node:os')

const cores = Number(process.env.ARIES_TEST_CORES)
os.availableParallelism = () => cores
os.totalmem = () => cores * 4 * 2 ** 30
require('node:module').syncBuiltinESMExports()

/** Entry point of the `aries` process. */
import { cleanOwnVariables } from '../config/environment.ts'
import { commandLine } from './command-line.ts'
import { useCloudflarePlatform } from './members/platform.ts'
import { handleOutputErrors } from './terminal/output.ts'

useCloudflarePlatform()
cleanOwnVariables()
handleOutputErrors()
process.exitCode = await commandLine(process.argv.slice(2))

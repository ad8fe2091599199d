import { createLogger } from '../../src/base/log.ts'

/** For code whose log no test reads. */
export const log = createLogger({ role: 'cli', id: 'test' }, 'silent')

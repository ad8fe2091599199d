/** The command needs the monitor's machine, so `test/deploy/watcher.long.test.ts` tests its work. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'

t.test('watch-postgres says where it runs, and takes no address', async (t) => {
  t.match(await aries(['watch-postgres', '--help']), {
    code: 0,
    stdout: /as the user postgres, on the monitor's machine/,
  })
  t.match(await aries(['watch-postgres', '10.0.0.3']), { code: 2, stderr: /ARIES_E_USAGE/ })
})

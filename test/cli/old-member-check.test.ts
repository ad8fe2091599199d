import { join } from 'node:path'
import t from 'tap'
import { checkOldMembers } from '../../src/cli/old-member-check.ts'
import type { NodeStatusInfo } from '../../src/wire/rpc.ts'

t.test(
  'a node of 0.9.0 that refuses a line of this version has to be stopped and started',
  async (t) => {
    const folder = t.testdir({
      'aries.yaml':
        'listeners: [{ http: 127.0.0.1:8080 }]\nroutes: [{ path: /, respond: {}, public: true }]',
    })
    process.env['ARIES_CONFIG'] = join(folder, 'aries.yaml')
    t.teardown(() => void delete process.env['ARIES_CONFIG'])
    const notes: readonly string[] = [
      'the changed configuration is refused: routes[0].public: is not a known key',
    ]
    const check = (id: string, role: string) =>
      checkOldMembers([{ id, role, pid: 0, notes } as NodeStatusInfo])
    await t.rejects(check('n1', 'node'), /nothing was restarted.*systemctl restart aries-node@n1/)
    await t.resolves(check('f1', 'front'))
  },
)

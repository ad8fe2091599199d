/** The settings that earlier releases had. `releases/retired.long.test.ts` has them in stored releases. */
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'

const REST = 'listeners: [{ http: 127.0.0.1:1 }]\nroutes: [{ path: /*, respond: { body: a } }]\n'

function run(t: Test, args: string[], settings: string, env: Record<string, string> = {}) {
  return aries(args, { cwd: t.testdir({ config: { 'aries.yaml': settings + REST } }), env })
}

t.test('values that ask for what Aries does are accepted, also from variables', async (t) => {
  const settings = `edition: \${EDITION}
push: { workingDirectory: release, rollout: "\${ROLLOUT:-parallel}", missingFiles: ask }
`
  for (const args of [['check'], ['push', '--dry-run']]) {
    const { code, stdout, stderr } = await run(t, args, settings, { EDITION: '2' })
    t.equal(code, 0, args.join(' '))
    t.notMatch(stdout + stderr, 'retired')
  }
})

t.test('other values are refused with their line and the upgrade step', async (t) => {
  const settings = `edition: 1
push:
  workingDirectory: member
  rollout: serial
  missingFiles: warn
`
  for (const args of [['check'], ['front', '--id', 'f1'], ['push', '--dry-run']]) {
    const { code, stderr } = await run(t, args, settings)
    t.not(code, 0, args.join(' '))
    t.match(stderr, /aries.yaml:1:.*edition: is retired.*upgrade steps of 0.10.0/)
    t.match(stderr, /aries.yaml:3:.*push.workingDirectory: is retired.*push.linkedFolders/)
    t.match(stderr, /aries.yaml:4:.*push.rollout: is retired.*push with a trial/)
    t.match(stderr, /aries.yaml:5:.*push.missingFiles: is retired.*--yes/)
  }
})

t.test('another value from a variable is refused', async (t) => {
  const { code, stderr } = await run(t, ['check'], `edition: \${EDITION}\n`, { EDITION: '1' })
  t.not(code, 0)
  t.match(stderr, /aries.yaml:1:.*edition: is retired/)
})

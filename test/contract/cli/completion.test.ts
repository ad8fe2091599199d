import { spawnSync } from 'node:child_process'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'

t.test('a shell completes commands, options and arguments', async (t) => {
  const { stdout: script } = await aries(['completion', 'bash'])
  const lines: Record<string, string> = {
    'aries deplo': 'deploy',
    'aries deploy --no': '--node',
    'aries keys rot': 'rotate',
    'aries keys rotate --for': '--force',
    'aries --admin x:1 move --js': '--json',
    'aries completion z': 'zsh',
    'aries nothi': '',
  }
  const asked = Object.keys(lines).map(
    (line) =>
      `COMP_WORDS=(${line}); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _aries; echo "\${COMPREPLY[*]}"`,
  )
  const { stdout, stderr } = spawnSync('bash', ['-c', [script, ...asked].join('\n')])
  t.equal(String(stderr), '')
  t.same(String(stdout).trimEnd().split('\n'), Object.values(lines).slice(0, -1))
  const fish = await aries(['completion', 'fish'])
  t.match(
    fish.stdout,
    /^complete -c aries -n '__fish_seen_subcommand_from deploy' -l node -d '.*'$/m,
  )
  t.match(await aries(['completion', 'tcsh']), { code: 2, stderr: /bash, zsh, fish/ })
})

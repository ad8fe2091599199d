/** A Procfile, a scheduled command and a console, through SSH and within the restrictions of the units. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

/** Each line waits until the screen shows the result of the one before. */
const TYPIST = String.raw`shows() { timeout 30 sh -c "until grep -qs '$1' /tmp/screen; do sleep 0.1; done"; }
  { shows '[$] '; printf 'tty; stty size; echo $WORD; touch ~/file && npx greet you; echo first-$?\r'
    shows 'first-[0-9]'; printf '%s\r' 'sh -c "echo asleep-$((1 + 1)); exec sleep 600"'
    shows asleep-2; printf '\3'
    shows '\^C'; printf 'echo code-$?; exit 5\r'
    shows 'code-[0-9]'
  } | timeout 60 script -qefc 'stty cols 100 rows 30; aries run -- bash' /dev/null > /tmp/screen || echo "exit $?"
  cat /tmp/screen`

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server()
  await laptop.write({
    Procfile: 'web: node server.js\r\nclock: sleep 3600\r\nrelease: npx greet all\r\n',
    'node_modules/.bin/greet': '#!/bin/sh\necho "hello $1"\n',
  })
  await laptop.run(`chmod +x node_modules/.bin/greet; aries init
    echo 'schedules: { tick: { command: echo $WORD, everyMs: 2s } }' >> config/aries.yaml
    aries setup ${server.login}; echo WORD=tock | aries env import -; aries push`)

  const screen = await laptop.run(TYPIST)
  t.match(screen, /\/dev\/pts\/\d+\s+30 100\s+tock\s.*hello you.*first-0/s)
  t.match(screen, /^exit 5\n.*code-130/s)
  t.notMatch(screen, /no job control/)

  const piped = await laptop.run(`head -c 20000000 /dev/urandom > /tmp/large
    aries run -- 'cat; exit 9' < /tmp/large > /tmp/copy || echo $?; cmp /tmp/large /tmp/copy`)
  t.equal(piped, '9')
  await until('the schedule has run', async () =>
    /^tick .* succeeded/m.test(await laptop.run('aries schedules')),
  )
  t.match(await laptop.run('aries logs --command tick'), 'tock')
}

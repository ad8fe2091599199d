import t from 'tap'
import { Regex, regexProblem, renewRegexSteps } from '../../src/route/regex.ts'
import { Dice } from '../search/search.ts'

const PARTS =
  String.raw`a b k s S ab / . \. \| \( \\ \d \b \x61 \x{62} \141 \pL \Qa|\E ( ( (?: (?i: (?<n> ) ) ) | | * + ? {0} {2} {0,1} {,1} { } [ ] [ab] []|a] [^]] [[:alpha:])] (?i) (?-i) ^ $ - 1 ſ 😀`.split(
    ' ',
  )
const LETTERS = ['', 'a', 'b', 'ab', 'A', 'k', '\u212a', 's', 'ſ', '/', '.', '|', '1', ']', '😀']

t.test('the search for literals loses no match', async (t) => {
  const dice = new Dice(1)
  const texts = LETTERS.flatMap((a) => LETTERS.map((b) => a + b + dice.pick(['', ...LETTERS])))
  const lost: string[] = []
  for (let i = 0; i < 2_000; i++) {
    const source = Array.from({ length: 1 + dice.below(6) }, () => dice.pick(PARTS)).join('')
    if (regexProblem(source) !== undefined) continue
    const regex = new Regex(source, dice.chance(0.5))
    renewRegexSteps()
    for (const text of texts)
      if (!regex.find(text) && regex.compiled.matcher(text).find()) lost.push(`${source} ${text}`)
  }
  t.strictSame(lost, [])
})

t.test('only expressions whose literals are present use the steps of a request', async (t) => {
  const all = Array.from(
    { length: 300 },
    (_, i) => new Regex(`(?i)/(old|gone)/.*a[ab]{400}\\d{${i + 1}}`),
  )
  renewRegexSteps()
  t.notOk(all.some((regex) => regex.find(`/new/${'a'.repeat(1_000)}`)))
  t.throws(() => all.some((regex) => regex.find(`/OLD/${'a'.repeat(1_000)}`)), {
    code: 'ARIES_E_HEAD_TOO_LARGE',
  })
})

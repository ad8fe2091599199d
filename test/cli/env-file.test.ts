import t from 'tap'
import { readEnvFile } from '../../src/cli/deploy/env-file.ts'

function read(text: string | Buffer) {
  const { values, remarks } = readEnvFile(Buffer.from(text), '.env')
  return { values: Object.fromEntries(values), remarks }
}

t.test('a .env file is read as dotenv reads it, however it was saved', async (t) => {
  const text = `# a comment
export A=one # another
  B = "two\\nlines"

C='{"a":"b # c"}'
PEM="-----BEGIN
grüße
-----END"
EMPTY=
ONLY_COMMENT= # none
URL=postgres://a:b@c/d?e=f
A=last`
  const values = {
    A: 'last',
    B: 'two\nlines',
    C: '{"a":"b # c"}',
    PEM: '-----BEGIN\ngrüße\n-----END',
    EMPTY: '',
    ONLY_COMMENT: '',
    URL: 'postgres://a:b@c/d?e=f',
  }
  const ofWindows = `\ufeff${text.replaceAll('\n', '\r\n')}\r\n`
  for (const saved of [
    text,
    ofWindows,
    Buffer.from(ofWindows, 'utf16le'),
    text.replaceAll('\n', '\r'),
  ])
    t.same(read(saved), { values, remarks: [] })
})

t.test('the output of heroku config -s loses its escapes', async (t) => {
  const text = String.raw`BARE=a-b/c
EMPTY=
JSON='{"key":"a\\nb"}'
FOLDER='C:\\'
MIXED="it's \"\$5\"\! \\n\nend\\"
LAST='a b'
`
  t.same(read(text).values, {
    BARE: 'a-b/c',
    EMPTY: '',
    JSON: '{"key":"a\\nb"}',
    FOLDER: 'C:\\',
    MIXED: 'it\'s "$5"! \\n\nend\\',
    LAST: 'a b',
  })
  t.match(read(`${text}URL=http://own\n`).remarks[0], /^warning: JSON is read as dotenv reads it/)
})

t.test('values from Heroku keep their carriage returns, and end with their line', async (t) => {
  const text = `PEM="one\r\\ntwo"\nFOLDER='C:\\\\'\nCOLOR='#fff'\n`
  const values = { PEM: 'one\r\ntwo', FOLDER: 'C:\\', COLOR: '#fff' }
  t.same(read(text).values, values)
  t.same(read(Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le')).values, values)
})

t.test('a reference to another variable stays, with a warning', async (t) => {
  t.match(read(`A=\${B}/c`), { values: { A: `\${B}/c` }, remarks: [/^warning: A has/] })
})

t.test('a line that dotenv would skip or cut is refused, without its text', async (t) => {
  const lines = [
    'hunter2',
    'B=hunter2#x',
    'B=#hunter2',
    'B="hunter2',
    'B="hunter2\nC="c"',
    "B='hunter2'\\''s'",
    '=== shop Config Vars',
  ]
  for (const line of lines)
    t.throws(() => read(`A=1\n${line}\n`), { message: /^\.env:2: (?!.*hunter2)/ }, line)
  t.throws(() => read(Buffer.from('A=grüße', 'latin1')), /not UTF-8/)
  t.throws(() => read(Buffer.from('A=1', 'utf16le')), /\.env:1: /)
})

import t from 'tap'
import { CONFIG, configFolder } from '../../helpers/config-folder.ts'
import { folder, refusal, startSite } from './site.ts'

/** What people write, where, and what they are told: one message each. */
const MISTAKES: readonly (readonly [name: string, config: string, says: RegExp])[] = [
  ['a tab', `${CONFIG}front:\n\tshards: 1\n`, /:9:1: has a tab before its text; write spaces/],
  ['no space after a colon', CONFIG.replace('store: ', 'store:'), /:1:1: needs a space after/],
  ['the same between braces', CONFIG.replace('http: ', 'http:'), /:3:7: needs a space after/],
  ['the same within', `${CONFIG}front:\n  shards:2\n`, /front: .*; the line needs a space after/],
  ['a star', CONFIG.replace('/legacy/*', '*'), /:7:13: put a text that begins with `\*` in quotes/],
  ['a star and a name', CONFIG.replace('/legacy/*', '*.a'), /begins with `\*` in quotes/],
  ['stars', `${CONFIG}key: */5 * * * *\n`, /:8:6: put a text that begins with `\*` in quotes/],
  ['an at sign', `${CONFIG}key: @abc\n`, /:8:6: put a text that begins with `@` in quotes/],
  ['a per cent sign', `${CONFIG}key: %abc\nlog: {}\n`, /:8:6: .* `%` in quotes/],
  ['a backquote', `${CONFIG}key: \`abc\`\n`, /:8:6: put a text that begins with .* in quotes/],
  ['an ampersand', `${CONFIG}key: &abc\n`, /:8:6: .* `&` in quotes/],
  [
    'a hash',
    `${CONFIG}key: #abc\n`,
    /key: .* `#` begins a comment: put a text that contains it in quotes/,
  ],
  ['yes', `${CONFIG}host: { spare: yes }\n`, /host\.spare: .*; write `true`/],
  ['off', `${CONFIG}host: { spare: off }\n`, /host\.spare: .*; write `false`/],
  [
    'yes for a section',
    `${CONFIG}  - { path: /*, upstreams: [http://h:1], compress: yes }\n`,
    /compress: expected keys and values, found a string; write its keys, or `{}` if it needs none/,
  ],
  [
    'true for a section',
    `${CONFIG}  - { path: /*, upstreams: [http://h:1], compress: true }\n`,
    /compress: .* found a boolean; write its keys, or `{}` if it needs none/,
  ],
  [
    'a text for a section beside a path',
    `${CONFIG}  - { path: /*, upstreams: [http://h:1], compress: gzip }\n`,
    /compress: expected keys and values, found a string$/m,
  ],
  [
    'commas in a text between braces',
    `${CONFIG}  - { path: /x, respond: { headers: { a: $scrypt$ln=14,r=8,p=5$c2FsdA } } }\n`,
    /:8:\d+: needs a colon and a value; put a text that contains a comma in quotes/,
  ],
  ['a number with signs', `${CONFIG}front: { shards: 1_0 }\n`, /write only the digits/],
  ['deeper than its section', `${CONFIG}log:\n  a: 1\n   b: 2\n`, /:10:4: is indented deeper than/],
  ['less deep', `${CONFIG}log:\n   a: 1\n  b: 2\n`, /:10:1: is not indented like/],
  [
    'not at all',
    `${CONFIG}front:\nshards: 2\nheadBytesMax: 1\n`,
    /:9:1: shards: .*indent it .*`front`/,
  ],
  [
    'a list for a map',
    `${CONFIG}front:\n  - shards: 1\n`,
    /front: .* found a list; leave out the `- `/,
  ],
  [
    'a map for a list',
    CONFIG.replace(/routes:[\s\S]*/, 'routes:\n  path: /x\n'),
    /routes: expected a list, .*; begin each list entry with `- `/,
  ],
  ['an entry without -', CONFIG.replace('- { path: /c', '{ path: /c'), /:6:1: needs `- ` to be an/],
  [
    'no space after it',
    CONFIG.replace('- { path: /c', '-{ path: /c'),
    /:6:3: needs a space after its `-`/,
  ],
  [
    'a dash of a text processor',
    `${CONFIG}  – path: /x\n    task: y\n`,
    /:8:3: has a wrong character instead of `- `/,
  ],
  ['curly quotes', CONFIG.replace('/hello,', '“/hello”,'), /:5:13: has curly quotes; write ' or "/],
  [
    'a curly end',
    `${CONFIG}key: 'abc’\nlog: {}\n`,
    /:8:6: the quote that begins here is not closed/,
  ],
  ['a quote in a quote', `${CONFIG}key: 'it's'\n`, /:8:10: follows the end of a quoted text/],
  ['two documents', `${CONFIG}---\nfront: {}\n`, /:8:1: a second document begins here/],
  [
    'JSON with comments',
    `{\n  // x\n  "routes": [] }`,
    /:2:3: has a comment that begins with `\/`/,
  ],
  [
    'a comment of code',
    CONFIG.replace('db\n', 'db // x\n'),
    /:1:8: has a comment that begins with/,
  ],
  ['an empty file', '# nothing\n', /aries\.yaml:1:1: .*; the file is empty/],
  [
    'a Windows path whose signs are escapes',
    CONFIG.replace('../workers/hello.ts', '"..\\new\\task.ts"'),
    /:5:27: has a backslash in "…", where it is an escape character/,
  ],
  ['one that has none', `${CONFIG}keyFile: "C:\\keys"\n`, /:8:\d+: has a backslash in "…"/],
  ['a bracket without end', CONFIG.replace('18080 }', '18080'), /:3:5: the `{` is not closed/],
  ['a colon in a text', `${CONFIG}key: a: b\n`, /:8:6: put a text that contains `: ` in quotes/],
  ['an equals sign', CONFIG.replace('store: ', 'store = '), /:1:1: has a `=`; write `: `/],
  ['spaces of a web page', `${CONFIG}log:\n\u00a0\u00a0level: info\n`, /:9:1: has a special space/],
  [
    'a variable without braces',
    `${CONFIG}key: $ARIES_KEY\n`,
    /:8:6: has `\$ARIES_KEY`.* `\$\{ARIES_KEY\}`/,
  ],
]

await startSite()
for (const [name, config, says] of MISTAKES) {
  await t.resolves(
    refusal(() => configFolder(folder, { config }), says),
    `names the replacement for ${name}`,
  )
}

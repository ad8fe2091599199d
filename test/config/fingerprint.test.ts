import t from 'tap'
import { ConfigDocument } from '../../src/config/document.ts'
import { Problems } from '../../src/config/text/problems.ts'

function fingerprintOf(text: string, file = '/a/aries.yaml', PORT = '80'): number {
  return ConfigDocument.parse(file, text, { PORT }, new Problems(file))!.fingerprint
}

t.test(
  'the fingerprint has the settings, but not the folder, comments, variables or key',
  async (t) => {
    const text = `key: one\nlisteners: [{ http: ':$\{PORT}' }]\n`
    const same = `key: [two, one] # rotated\nlisteners:\n  - http: ":$\{PORT}"\n`
    t.equal(fingerprintOf(same, '/b/aries.yaml', '81'), fingerprintOf(text))
    t.not(fingerprintOf(text.replace('http', 'tcp')), fingerprintOf(text))
  },
)

/** What was seen of an exchange, and where Aries differs from what its peers agree on. */
import { hash } from 'node:crypto'
import { constants, gunzipSync } from 'node:zlib'
import type { Finding } from '../search.ts'
import type { Case } from './cases.ts'
import { CHOICES, type Facts, QUIRKS, type When } from './choices.ts'
import type { Scene } from './play.ts'
import type { Heard } from './wire.ts'

/** Each hop has its own. */
const OF_HOPS = /^(x-scene|date|server|connection|keep-alive|transfer-encoding|content-length)$/
/** Where one of these differs, all that follows for its client does, too. */
const DECISIVE = /^(status|client body|attempts|turn)/
/** To go on where the peers fail is no fault. */
const FAILURE = /^(waits|no answer|lost)$/
const SHOWN = ['status', 'client body', 'attempts', 'request', 'server body']

/** In the order in which one follows from another. */
export function factsOf(scene: Scene): Facts {
  const { request, response, atClient, atServer } = scene
  if (!scene.isBegun) return { status: 'waits' }
  if (atClient.start === 'raw') return { status: 'raw', ...scene.notes }
  // How much arrives of a message whose sender or receiver has gone is left to chance.
  if (request.quits) return { status: 'left', 'server body': `${atServer.end === 'whole'}` }
  const server = {
    attempts: `${scene.attempts}`,
    request: atServer.start,
    'server body': response.isEarly ? undefined : bodyOf(atServer),
    'server knows the length': `${!atServer.fields['transfer-encoding']}`,
    ...fieldsOf('server', atServer),
    // nginx sends no empty header.
    'server x-subject': atServer.fields['x-subject'] || undefined,
    ...scene.notes,
  }
  if (request.leaves) return { status: 'left', ...server, connection: undefined, close: undefined }
  const status = atClient.start || (atClient.end ? 'no answer' : 'waits')
  const { location, 'x-scene': mark, 'content-length': length } = atClient.fields
  // Each proxy words its own errors and redirects.
  if (!mark && /^(30[18]|[45])/.test(status)) {
    return { status, ...server, location: location?.replace(/^(\.|\/files-\d+)\//, '') }
  }
  const interim = [...new Set(atClient.interim)].join() || undefined
  const client = {
    ...fieldsOf('client', atClient),
    'length of HEAD': request.method === 'HEAD' ? length : undefined,
  }
  return { status, 'client body': bodyOf(atClient), interim, ...server, ...client }
}

function fieldsOf(side: string, { fields, trailers }: Heard): Facts {
  const facts: Record<string, string | undefined> = { [`${side} trailers`]: trailers || undefined }
  for (const [name, value] of Object.entries(fields)) {
    if (!OF_HOPS.test(name)) facts[`${side} ${name}`] = value.replace(/boundary=.*/, '')
  }
  return facts
}

function bodyOf({ body, end, fields }: Heard): string {
  if (end !== 'whole') return end ?? 'waits'
  const bytes = Buffer.from(body, 'latin1')
  const isZipped = fields['content-encoding'] === 'gzip'
  let plain = isZipped ? gunzipSync(bytes, { finishFlush: constants.Z_SYNC_FLUSH }) : bytes
  // Of several ranges, their places and contents count.
  if (fields['content-type']?.startsWith('multipart/')) {
    plain = Buffer.from(body.replace(/^(--|content-type).*|\s/gim, '').toLowerCase())
  }
  return `${plain.length} bytes #${hash('sha1', plain).slice(0, 8)}`
}

/** The differences that are no choice. Each list has the facts of all scenes. */
export function compare(
  one: Case,
  peers: Facts[][],
  aries: Facts[],
  count: (what: string) => void,
): Finding[] {
  const perClient = one.exchanges.length || 1
  const findings: Finding[] = []
  let parted = -1
  for (const [i, ours] of aries.entries()) {
    const [client, nth] = [Math.floor(i / perClient), i % perClient]
    const all = peers.map((facts) => facts[i]!)
    for (const fact of new Set([ours, ...all].flatMap(Object.keys))) {
      if (parted === client) break
      const [theirs = '', ...others] = new Set(all.map((facts) => facts[fact] ?? 'none'))
      const own = ours[fact] ?? 'none'
      const isMeasure = others.length === 0 && !FAILURE.test(theirs)
      if (fact === 'status') count(isMeasure ? 'exchanges compared' : 'exchanges without a measure')
      if (isMeasure && own === theirs) continue
      if (DECISIVE.test(fact)) parted = client
      if (!isMeasure) continue
      const difference = `${fact}: ${theirs} → ${own}`
      const context = { request: {}, response: {}, ...one, ...one.exchanges[nth], ours }
      const applies = (is: RegExp, when?: When) => is.test(difference) && (!when || when(context))
      const choice = CHOICES.find(([, , is, when]) => applies(is, when))
      const quirk = QUIRKS.find(([, is, when]) => applies(is, when))
      const show = (facts: Facts): string => JSON.stringify(facts, [...SHOWN, fact])
      const text = `client ${client}, exchange ${nth}\n  peers: ${show(all[0]!)}\n  Aries: ${show(ours)}`
      if (choice) count(`choice: ${choice[1]}`)
      else if (quirk) count(`quirk: ${quirk[0]}`)
      else findings.push({ kind: kindOf(difference), text })
    }
  }
  return findings
}

/** Without what changes when a case shrinks. */
function kindOf(difference: string): string {
  return difference
    .replace(/(\d+) bytes #\w+ → \1 bytes.*/, 'other bytes')
    .replace(/\d+ bytes #\w+/g, 'whole')
    .replace(/(?<=^turn) \d+|(?<=:)\d{5}/g, '')
    .slice(0, 100)
}

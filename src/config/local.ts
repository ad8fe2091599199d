/** Edits the files of a project with `ssh`, which describe its servers, so that `aries dev` can run them on this computer. */
import { dirname, join, relative } from 'node:path'
import { type Document, isMap, isSeq, type YAMLMap } from 'yaml'
import { parseAddress } from '../base/address.ts'
import { projectFolderOf } from './find.ts'
import { DATA_FOLDER } from './project.ts'
import { DEV_PORT_DEFAULT } from './schema/members.ts'
import { type Environment, interpolate, unmask } from './text/interpolate.ts'

/** They need the files, variables or addresses of the servers. */
const OF_SERVERS = ['ssh', 'key', 'keyFile', 'certificate', 'encryption', 'admin', 'accessLog']
const FIRST_UNPRIVILEGED_PORT = 1024
const FIRST_MEMBER_PORTS = { gossip: 7100, data: 7200, admin: 7300 }

/** The site is served as clients of HTTPS get it, but without TLS. */
export function makeConfigLocal(doc: Document, file: string, env: Environment): void {
  for (const name of OF_SERVERS) doc.delete(name)
  if (doc.has('store') && !/^sqlite:[^/$]/.test(String(doc.get('store')))) {
    const store = join(projectFolderOf(file), DATA_FOLDER, 'aries.db')
    doc.set('store', `sqlite:${relative(dirname(file), store)}`)
  }
  const isHttps = (each: YAMLMap): boolean => each.has('http') && each.has('tls')
  if (mapsIn(doc, 'listeners').some(isHttps)) {
    keepOnly(doc, 'routes', (route) => route.get('scheme') !== 'http')
    for (const route of mapsIn(doc, 'routes')) route.delete('scheme')
  }
  const listeners = mapsIn(doc, 'listeners')
  const addressOf = (each: YAMLMap) =>
    parseAddress(interpolate(unmask(String(each.get('http') ?? each.get('tcp'))), env).text)
  // It is there for the redirect, unless a route can name it.
  const spare = listeners.filter((each) => addressOf(each)?.port === 80 && !each.has('name'))
  if (listeners.some((each) => isHttps(each) && !spare.includes(each)))
    keepOnly(doc, 'listeners', (each) => !spare.includes(each))
  const taken = new Set(listeners.map((each) => addressOf(each)?.port))
  let next = Number(doc.getIn(['dev', 'port'])) || DEV_PORT_DEFAULT
  const moved = new Set<number>()
  const rankOf = (each: YAMLMap): number => Number(isHttps(each)) + Number(each.has('http'))
  const inOrder = mapsIn(doc, 'listeners').toSorted((a, b) => rankOf(b) - rankOf(a))
  for (const listener of inOrder) {
    let port = addressOf(listener)?.port
    listener.delete('tls')
    if (port === undefined) continue
    if (port < FIRST_UNPRIVILEGED_PORT || moved.has(port)) {
      while (taken.has(next)) next++
      port = next++
    }
    moved.add(port)
    listener.set(listener.has('http') ? 'http' : 'tcp', doc.createNode(`127.0.0.1:${port}`))
  }
}

/** Members keep their ids, which `pin` names. One front is enough. */
export function makeMapLocal(doc: Document): void {
  if (!isMap(doc.contents)) return
  const all = [...mapsIn(doc, 'fronts'), ...mapsIn(doc, 'nodes')]
  const isLocal = all.every((member) => member.get('host') === '127.0.0.1')
  doc.delete('virtualAddresses')
  doc.delete('join')
  const [front] = mapsIn(doc, 'fronts')
  keepOnly(doc, 'fronts', (each) => each === front)
  for (const [i, member] of [...mapsIn(doc, 'fronts'), ...mapsIn(doc, 'nodes')].entries()) {
    for (const name of ['bind', 'adminHost', 'ports']) member.delete(name)
    if (isLocal) continue
    member.set('host', '127.0.0.1')
    for (const [name, first] of Object.entries(FIRST_MEMBER_PORTS))
      if (member.has(name)) member.set(name, first + i)
  }
}

function mapsIn(doc: Document, name: string): YAMLMap[] {
  const list = doc.get(name)
  return isSeq(list) ? list.items.filter(isMap) : []
}

function keepOnly(doc: Document, name: string, keeps: (entry: YAMLMap) => boolean): void {
  const list = doc.get(name)
  if (isSeq(list)) list.items = list.items.filter((each) => !isMap(each) || keeps(each))
}

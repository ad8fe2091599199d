/** The project that a chaos run pushes. Each response names the push that has brought its code or its route. */
import { stringify } from 'yaml'
import type { Files } from '../../helpers/write-files.ts'

export interface Project {
  /** The name in the configuration. */
  readonly page: string
  readonly pageStatus: number
  /** The name in the workers, the task and the served file. */
  readonly code: string
  /** Of the class `desk`. The class `till` always has the first version. */
  readonly version: number
}

export interface Answer {
  readonly code: string
  readonly node: string
  /** Of a worker: the number of its writes. */
  readonly value: number
}

export const WORKERS = Array.from({ length: 12 }, (_, i) => `${i < 9 ? 'desk' : 'till'}/k${i}`)

/** The bug shows only in requests that name the code, so the workers that keep a bad release can be checked, too. */
const workerOf = (code: string, version: number): string => `import { Worker } from 'aries'
export default class extends Worker {
  static version = ${version}
  static migrate() {}
  fetch(request) {
    if (request.url.endsWith('?fails=${code}')) throw new Error('the bug of a bad release')
    const value = (this.state.get('value') ?? 0) + Number(request.method === 'POST')
    if (request.method === 'POST') this.state.set('value', value)
    return Response.json({ code: '${code}', node: process.env.MEMBER, value })
  }
}`

/** The task takes some time, so that a few requests at once reach all nodes. */
const taskOf = (code: string): string => `export default async () => {
  await new Promise((resolve) => setTimeout(resolve, 50))
  return Response.json({ code: '${code}', node: process.env.MEMBER })
}`

export function filesOf({ page, pageStatus, code, version }: Project, settings: object): Files {
  const routes = [
    { path: '/desk/:key', worker: '../desk.js' },
    { path: '/till/:key', worker: '../till.js' },
    { path: '/task', task: '../task.js' },
    { path: '/page', respond: { status: pageStatus, body: page } },
    { path: '/static/*', files: '../public' },
  ]
  return {
    'package.json': '{"type":"module"}',
    'config/aries.yaml': stringify({ ...settings, routes }),
    'desk.js': workerOf(code, version),
    'till.js': workerOf(code, 1),
    'task.js': taskOf(code),
    'public/code.json': JSON.stringify({ code }),
  }
}

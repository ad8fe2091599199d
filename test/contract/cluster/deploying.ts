/** A cluster whose code a test changes, and `aries deploy` as an operator runs it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Test } from 'tap'
import type { DeployReport } from '../../helpers/admin.ts'
import { aries } from '../../helpers/aries.ts'
import { PATIENT_GOSSIP, PATIENT_MOVES, TestCluster } from '../../helpers/cluster.ts'

const ROOM = fileURLToPath(new URL('../../../workers/room.ts', import.meta.url))

/**
 * A counter that says which code it runs. JavaScript: each process would compile what strips types, for code that
 * none has seen before.
 */
export const tally = (code: string): string => `import { Worker } from 'aries'
export default class Tally extends Worker {
  fetch(request) {
    const value = request.method === 'PUT' ? 99 : (this.state.get('value') ?? 0) + 1
    this.state.set('value', value)
    return Response.json({ value, code: '${code}' })
  }
}
`
export const greet = (code: string): string =>
  `export default () => Response.json({ code: '${code}' })\n`

export class Deploying {
  readonly cluster: TestCluster
  /** Where the modules are. */
  readonly folder: string

  private constructor(cluster: TestCluster, folder: string) {
    this.cluster = cluster
    this.folder = folder
  }

  /**
   * Two nodes that run the code `old`: `/tally/:key`, `/lobby/:key`, a room, and `/greet`, a task.
   * `workers`: modules of other classes, by name; `/<name>/:key` leads to them.
   */
  static async start(
    t: Test,
    config: Record<string, unknown> = {},
    workers: Readonly<Record<string, string>> = {},
  ): Promise<Deploying> {
    const names = Object.keys(workers)
    const folder = t.testdir({
      'tally.js': tally('old'),
      'lobby.ts': `export { default } from '${ROOM}'\n`,
      'greet.js': greet('old'),
      ...Object.fromEntries(names.map((name) => [`${name}.js`, workers[name]!])),
    })
    const cluster = await TestCluster.start({
      nodes: 2,
      config: { gossip: PATIENT_GOSSIP, move: PATIENT_MOVES, ...config },
      routes: [
        { path: '/tally/:key', worker: join(folder, 'tally.js') },
        { path: '/lobby/:key', worker: join(folder, 'lobby.ts') },
        { path: '/greet', task: join(folder, 'greet.js') },
        ...names.map((name) => ({ path: `/${name}/:key`, worker: join(folder, `${name}.js`) })),
      ],
    })
    t.teardown(() => cluster.stop())
    return new Deploying(cluster, folder)
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text)
  }

  async deploy(): Promise<{ code: number | null; reports: DeployReport[] }> {
    const args = ['deploy', '--json', '--admin', this.cluster.adminAddress]
    const { code, stdout, stderr } = await aries(args)
    if (stdout === '') throw new Error(`aries deploy: ${stderr}\n${this.cluster.logs()}`)
    return { code, reports: JSON.parse(stdout) as DeployReport[] }
  }
}

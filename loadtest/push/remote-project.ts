/** A project, and its machine with a front and a node, which commands reach through an sshd on loopback. */
import { execFile } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Fleet, KEY } from '../../test/contract/releases/fleet.ts'
import { MAIN, startAries } from '../../test/helpers/aries.ts'
import { freePorts } from '../../test/helpers/ports.ts'
import type { SshLab } from '../../test/helpers/sshd.ts'

export type Scope = ConstructorParameters<typeof Fleet>[0]

export class RemoteProject {
  readonly fleet: Fleet
  readonly alias: string
  readonly #env: Record<string, string>
  readonly #port: number

  private constructor(fleet: Fleet, lab: SshLab, alias: string, port: number) {
    this.fleet = fleet
    this.alias = alias
    this.#port = port
    this.#env = { PATH: lab.PATH, HOME: fleet.root }
  }

  static async start(scope: Scope, lab: SshLab, alias: string): Promise<RemoteProject> {
    const fleet = new Fleet(scope)
    const [web, front, node, ...ports] = await freePorts(6)
    const cluster = `cluster: ${alias}
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${front} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, data: ${ports[2]}, admin: ${node} }]
`
    fleet.write({ 'config/cluster.yaml': cluster })
    fleet.setUp('m', {
      'aries.yaml': 'keyFile: ./aries.key\nreleases: { folder: ../var }\n',
      'aries.key': KEY,
      'cluster.yaml': cluster,
    })
    const etc = join(fleet.root, 'm', 'etc')
    chmodSync(join(etc, 'aries.key'), 0o600)
    const variables = `ARIES_CONFIG=${etc}/aries.yaml ARIES_SERVICE_CONFIG=${etc}/aries.yaml`
    lab.write(`${alias}/aries`, `#!/bin/sh\n${variables} exec ${process.execPath} ${MAIN} "$@"\n`)
    await lab.host(alias, {
      server: `SetEnv PATH=${lab.folder}/${alias}:/usr/bin:/bin`,
      // For rsync, too.
      client: `ControlMaster auto\nControlPersist 60\nControlPath ${lab.folder}/${alias}.socket`,
    })
    const env = { ARIES_CLUSTER_KEY: '', ARIES_WARM_UP: 'on' }
    await Promise.all([fleet.start('m', 'f1', front!, env), fleet.start('m', 'n1', node!, env)])
    return new RemoteProject(fleet, lab, alias, web!)
  }

  configure(settings: string): void {
    this.fleet.write({
      'config/aries.yaml': `ssh: ${this.alias}
store: sqlite:../data/aries.db
listeners: [{ http: 127.0.0.1:${this.#port} }]
${settings}`,
    })
  }

  /** Rejects if the command fails. */
  async aries(args: readonly string[], input?: string): Promise<void> {
    const options = { cwd: this.fleet.project, env: this.#env, input }
    const { code, stdout, stderr } = await startAries(args, options).ended
    if (code !== 0) throw new Error(`aries ${args.join(' ')} has failed: ${stdout}${stderr}`)
  }

  run(program: string, args: readonly string[]): Promise<unknown> {
    return promisify(execFile)(program, args, { cwd: this.fleet.project, env: this.#env })
  }
}

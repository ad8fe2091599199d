import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

export const MAP = `cluster: demo
epoch: 1
nodes:
  - { id: n1, host: 127.0.0.1, gossip: 17101, data: 17201, admin: 17301 }
  - { id: n2, host: 127.0.0.1, gossip: 17102, data: 17202, admin: 17302 }
fronts:
  - { id: f1, host: 127.0.0.1, gossip: 17100, admin: 17300 }
`

export const CONFIG = `store: sqlite:../data/aries.db
listeners:
  - { http: 127.0.0.1:18080 }
routes:
  - { path: /hello, task: ../workers/hello.ts }
  - { path: /counter/:key, worker: ../workers/counter.ts }
  - { path: /legacy/*, upstreams: [http://127.0.0.1:19001] }
`

const COUNTER = `import { Worker } from 'aries'
export default class extends Worker {
  fetch() { return new Response() }
}
`

/** Lays out `config/aries.yaml`, `config/cluster.yaml` and two modules; returns the first. */
export function configFolder(
  folder: string,
  files: { config?: string; map?: string } = {},
): { config: string; map: string } {
  const paths = {
    config: join(folder, 'config/aries.yaml'),
    map: join(folder, 'config/cluster.yaml'),
  }
  const write = (file: string, text: string): void => {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
  }
  write(paths.config, files.config ?? CONFIG)
  write(paths.map, files.map ?? MAP)
  write(join(folder, 'workers/hello.ts'), 'export default () => new Response()\n')
  write(join(folder, 'workers/counter.ts'), COUNTER)
  return paths
}

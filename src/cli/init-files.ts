/** The files that `aries init` creates. In the cluster file, `{project}` is replaced with the name of the project. */
import { GENERATED_MAP, PROJECT_SETTING } from '../config/project.ts'

export interface Manifest {
  readonly name: string
  readonly private: boolean
  readonly type: string
  readonly scripts: Readonly<Record<string, string>>
  readonly dependencies: Readonly<Record<string, string>>
  readonly devDependencies: Readonly<Record<string, string>>
  readonly packageManager?: string
  readonly devEngines?: { readonly packageManager?: object }
}

/** The package.json of a project. `aries` is the source of Aries in npm's form. */
export function manifestOf(name: string, aries: string): Manifest {
  return {
    name,
    private: true,
    type: 'module',
    scripts: { start: 'aries dev', test: 'node --test', typecheck: 'tsc' },
    dependencies: { aries },
    devDependencies: { '@types/node': '^26.0.0', typescript: '^7.0.0' },
  }
}

/** Files that may exist already. Aries also works with other contents. */
export const SHARED_FILES: Readonly<Record<string, string>> = {
  '.gitignore': 'node_modules/\ndata/\n',
  'tsconfig.json': `{
  "compilerOptions": {
    "module": "nodenext", "target": "esnext", "lib": ["esnext"], "types": ["node"], "strict": true,
    "noEmit": true, "skipLibCheck": true, "allowImportingTsExtensions": true,
    "erasableSyntaxOnly": true, "verbatimModuleSyntax": true
  }
}
`,
}

export const PROJECT_FILES: Readonly<Record<string, string>> = {
  'config/aries.yaml': `store: sqlite:../data/aries.db
host: { processes: auto }
listeners:
  - { http: 127.0.0.1:8080 }
routes:
  - { path: /hello, task: ../tasks/hello.ts }
  - { path: /counter/:key, worker: ../workers/counter.ts }
`,
  'config/cluster.yaml': GENERATED_MAP.replace('cluster: dev', 'cluster: {project}'),
  'tasks/hello.ts': `import type { Task } from 'aries'

const hello: Task = (_request, ctx) => new Response(\`hello from \${ctx.node}\\n\`)
export default hello
`,
  'workers/counter.ts': `import { Worker } from 'aries'

export default class Counter extends Worker<{ value: number }> {
  override fetch(): Response {
    return Response.json(this.add(1))
  }

  add(more: number): number {
    const value = (this.state.get('value') ?? 0) + more
    this.state.set('value', value)
    for (const socket of this.webSockets) socket.send(\`\${value}\`)
    return value
  }

  override webSocketOpen(): void {}
}
`,
  'test/counter.test.ts': `import assert from 'node:assert/strict'
import test from 'node:test'
import { TestWorkers } from 'aries/testing'
import Counter from '../workers/counter.ts'

test('clients receive each visit', async () => {
  const workers = new TestWorkers({ counter: Counter })
  const counter = workers.get('counter', 'a')
  const client = await counter.connect()
  await counter.fetch('/counter/a')
  await counter.move()
  assert.equal(await counter.call.add(2), 3)
  assert.deepEqual(client.messages, ['1', '3'])
})
`,
}

/** For a folder with a project file. The store is the one that `aries dev` used without a configuration. */
export const CLUSTER_FILES: Readonly<Record<string, string>> = {
  'config/aries.yaml': `${PROJECT_SETTING}: ..
store: sqlite:../.aries/aries.db
host: { processes: auto }
listeners:
  - { http: 127.0.0.1:8080 }
`,
  'config/cluster.yaml': GENERATED_MAP,
}

export const IGNORED_DATA: Readonly<Record<string, string>> = { '.aries/.gitignore': '*\n' }

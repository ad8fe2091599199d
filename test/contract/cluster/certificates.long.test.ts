import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { parse, stringify } from 'yaml'
import { keyId } from '../../helpers/admin.ts'
import { aries, type Outcome } from '../../helpers/aries.ts'
import { Authority, mountFiles } from '../../helpers/authority.ts'
import { type ClusterOptions, TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const NAME = 'URI:spiffe://test/aries'
const NODES = ['n1', 'n2', 'n3']
const MEMBERS = ['f1', ...NODES]
const CERTIFICATE = {
  // biome-ignore-start lint/suspicious/noTemplateCurlyInString: the configuration fills it in.
  cert: '${TEST_FILES}/tls.crt',
  key: '${TEST_FILES}/tls.key',
  ca: '${TEST_FILES}/ca.crt',
  // biome-ignore-end lint/suspicious/noTemplateCurlyInString: the configuration fills it in.
}

/** A cluster whose members have files of their own, as has an operator (`ops`). */
class Certified {
  readonly #folder: string
  readonly #authority: Authority
  readonly cluster: TestCluster

  private constructor(folder: string, authority: Authority, cluster: TestCluster) {
    this.#folder = folder
    this.#authority = authority
    this.cluster = cluster
  }

  static async start(t: Test, options: ClusterOptions): Promise<Certified> {
    const folder = t.testdir({ ca: {} })
    const authority = new Authority(join(folder, 'ca'))
    for (const id of [...MEMBERS, 'n4', 'ops']) certify(folder, id, authority)
    const env = (id: string): Record<string, string> => ({ TEST_FILES: join(folder, id) })
    const cluster = await TestCluster.start({ nodes: 3, env, ...options })
    t.teardown(() => cluster.stop())
    return new Certified(folder, authority, cluster)
  }

  certify(id: string, by = this.#authority, days?: number): void {
    certify(this.#folder, id, by, days)
  }

  run(args: readonly string[], who = 'ops'): Promise<Outcome> {
    const { adminAddress, configFile } = this.cluster
    const env = { TEST_FILES: join(this.#folder, who), ARIES_CONFIG: configFile }
    return aries([...args, '--admin', adminAddress], { env })
  }

  /** The keys that each member accepts. */
  async keys(): Promise<Record<string, readonly string[]>> {
    const { stdout, stderr } = await this.run(['keys', 'status', '--json'])
    if (stdout === '') throw new Error(stderr)
    const infos = JSON.parse(stdout) as {
      id: string
      accepts: string[]
      opened: Record<string, number>
    }[]
    return Object.fromEntries(infos.map(({ id, accepts }) => [id, accepts]))
  }

  /** Resolves with the key that all members use, and no other. */
  async agreed(): Promise<string> {
    let found: string | undefined
    await until('all members have one key', async () => {
      const keys = await this.keys()
      const known = new Set(Object.values(keys).map(String))
      found = keys['f1']?.[0]
      return Object.keys(keys).length === MEMBERS.length && known.size === 1
    })
    return found!
  }

  async count(): Promise<number> {
    const response = await fetch(`${this.cluster.url}/counter/a`, { method: 'POST' })
    return ((await response.json()) as { value: number }).value
  }

  async restart(ids: readonly string[]): Promise<void> {
    await Promise.all(ids.map((id) => this.cluster.terminate(id)))
    for (const id of ids) {
      if (id === 'f1') this.cluster.startFront()
      else this.cluster.startNode(id)
    }
    await Promise.all(
      ids.map((id) => (id === 'f1' ? this.cluster.readyFront() : this.cluster.readyNode(id))),
    )
  }
}

function certify(folder: string, id: string, by: Authority, days = 1): void {
  mkdirSync(join(folder, id), { recursive: true })
  mountFiles(join(folder, id), { ...by.issue(NAME, ['-days', `${days}`]), ca: by.ca })
}

t.test('members without a key get it by their certificates', async (t) => {
  const certified = await Certified.start(t, {
    spare: 1,
    join: {},
    config: { certificate: CERTIFICATE },
  })
  const { cluster } = certified
  const first = await certified.agreed()
  const made = (): number => cluster.logs(100_000).split('this one made it').length - 1
  t.equal(made(), 1, 'one member made the key')
  t.equal(await certified.count(), 1)
  const data = `http://127.0.0.1:${cluster.dataPort('n1')}`
  const plain = await fetch(`${data}/rpc/ping`, { method: 'POST', body: '{}' })
  t.equal(plain.status, 401, 'the data port asks for the token')

  await t.test('a member that joins gets the key, too', async (t) => {
    cluster.joinNode('n4')
    await cluster.readyNode('n4')
    t.same((await certified.keys())['n4'], [first])
    await cluster.terminate('n4')
    await until('it has left', async () => {
      const { members } = await cluster.get('/api/cluster')
      return members.every(({ id, state }) => id !== 'n4' || state === 'left')
    })
  })

  await t.test('a member that was away during a rotation comes back', async (t) => {
    await cluster.terminate('n3')
    const refused = await certified.run(['keys', 'rotate'])
    t.match(refused.stderr, /not alive: n3/)
    const rotated = await certified.run(['keys', 'rotate', '--force'])
    t.equal(rotated.code, 0, rotated.stderr)
    cluster.startNode('n3')
    await cluster.readyNode('n3')
    t.not(await certified.agreed(), first)
  })

  await t.test('a changed certificate is used without a restart', async (t) => {
    const endMs = async (): Promise<number> => {
      const members = await cluster.get('/api/status')
      return members.find(({ id }) => id === 'n1')!.certificateUntilMs!
    }
    const before = await endMs()
    certified.certify('n1', undefined, 9)
    await until('it is read', async () => (await endMs()) - before > 7 * 86_400_000)
    t.match((await certified.run(['status'])).stdout, /CERTIFICATE[\s\S]*n1 .* until \d{4}-/)
  })

  await t.test('strangers get no key', async (t) => {
    const other = new Authority(t.testdir())
    certified.certify('stranger', other)
    const asked = await certified.run(['keys', 'status'], 'stranger')
    t.equal(asked.code, 1)
    t.match(asked.stderr, /ARIES_E_CERTIFICATE/)
    await cluster.terminate('n3')
    certified.certify('n3', other)
    cluster.startNode('n3')
    t.equal(await cluster.exited('n3'), 1)
    t.match(cluster.logs(), /ARIES_E_CERTIFICATE/)
    certified.certify('n3')
    cluster.startNode('n3')
    await cluster.readyNode('n3')
    await certified.agreed()
  })

  await t.test('a new key is made when all members start again', async (t) => {
    const before = await certified.agreed()
    await certified.restart(MEMBERS)
    t.not(await certified.agreed(), before)
    t.equal(made(), 2)
    t.equal(await certified.count(), 2)
  })

  await t.test('two parts of a cluster that started apart agree on a key', async (t) => {
    await Promise.all(NODES.map((id) => cluster.terminate(id)))
    await cluster.terminate('f1')
    cluster.startNode('n1')
    const isMade = made() + 1
    await until('n1 has made a key', () => made() === isMade)
    // The others get no answer from it, as from a machine that is cut off.
    process.kill(cluster.pid('n1'), 'SIGSTOP')
    for (const id of ['n2', 'n3']) cluster.startNode(id)
    cluster.startFront()
    await Promise.all([cluster.readyNode('n2'), cluster.readyNode('n3'), cluster.readyFront()])
    t.equal(made(), isMade + 1, 'the others have made one')
    const answers = new Set<number>()
    let isOver = false
    const traffic = (async () => {
      while (!isOver) answers.add((await fetch(`${cluster.url}/counter/a`)).status)
    })()
    process.kill(cluster.pid('n1'), 'SIGCONT')
    await Promise.all(NODES.map((id) => cluster.readyNode(id)))
    await certified.agreed()
    isOver = true
    await traffic
    t.same([...answers], [200], 'clients notice nothing')
  })
  if (!t.passing()) t.comment(cluster.logs())
  t.notMatch(cluster.logs(100_000), /PRIVATE KEY|\d-\d{13}-/, 'no key is logged')
})

t.test('a running cluster changes from its key to certificates', async (t) => {
  const key = 'the key that was there before'
  const certified = await Certified.start(t, { config: { key } })
  const { cluster } = certified
  const { key: _, ...config } = parse(readFileSync(cluster.configFile, 'utf8'))
  // At first with both, as members do that have not been restarted.
  writeFileSync(cluster.configFile, stringify({ ...config, key, certificate: CERTIFICATE }))
  await certified.restart(['n1'])
  writeFileSync(cluster.configFile, stringify(config))
  await until('all have read that there is neither', async () => {
    const members = await cluster.get('/api/status')
    return members.every(({ notes }) => notes.some((note) => note.includes('no key any more')))
  })
  t.equal(await certified.count(), 1, 'they keep the key')
  writeFileSync(cluster.configFile, stringify({ ...config, certificate: CERTIFICATE }))
  t.equal(await certified.agreed(), keyId(key))
  const restarted = await certified.run(['restart'])
  t.equal(restarted.code, 0, restarted.stderr)
  t.equal(await certified.agreed(), keyId(key), 'the others gave it to each of them')
  t.equal((await certified.run(['keys', 'rotate'])).code, 0)
  t.not(await certified.agreed(), keyId(key))
  t.equal(await certified.count(), 2)
  if (!t.passing()) t.comment(cluster.logs())
})

import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { TestCluster } from '../helpers/cluster.ts'
import { until } from '../helpers/until.ts'

t.test('fronts and nodes say that a first key needs a restart', async (t) => {
  const cluster = await TestCluster.start({ nodes: 1 })
  t.teardown(() => cluster.stop())
  const { configFile } = cluster
  const config = { ...parse(readFileSync(configFile, 'utf8')), key: 'a key that comes later' }
  writeFileSync(`${configFile}.new`, stringify(config))
  renameSync(`${configFile}.new`, configFile)
  for (const role of ['front', 'node']) {
    const says = async (): Promise<boolean> => {
      const notes = (await cluster.get('/api/status')).flatMap((member) => member.notes)
      return notes.some((note) => note.endsWith(`after a restart of this ${role}: key`))
    }
    await t.resolves(until(`the ${role} says so`, says))
  }
})

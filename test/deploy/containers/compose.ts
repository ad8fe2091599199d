/** The section "Containers" of the guide. `main.ts` runs this file in the sandbox. */
import { writeFileSync } from 'node:fs'
import t from 'tap'
import { folderOfPrograms } from '../../helpers/postgres.ts'
import { Clients } from './clients.ts'
import { buildProject, buildStandIn, startDocker } from './docker.ts'
import { addRoute, ofGuide, RELEASES, shell } from './guide.ts'
import { step } from './step.ts'

const MEMBERS = ['n1', 'n2', 'n3', 'f1', 'f2']
const START_POSTGRES = [
  'echo $POSTGRES_PASSWORD > /tmp/password',
  'initdb --no-sync --encoding UTF8 --username $POSTGRES_USER --pwfile /tmp/password',
  'echo host all all all scram-sha-256 >> $PGDATA/pg_hba.conf',
  'echo CREATE DATABASE $POSTGRES_USER | postgres --single postgres',
  "exec postgres -h '*' -k /tmp",
]

const clients = new Clients('http://127.0.0.1:8080')
t.teardown(async () => {
  await clients.stop()
  if (!t.passing())
    t.comment(await shell('docker compose logs | grep -v \'"status":200\' | tail -n 150'))
})
await startDocker(t, process.argv[2]!)
await buildStandIn(
  'postgres:17',
  `ENV PATH=${folderOfPrograms()}:/usr/bin PGDATA=/var/lib/postgresql/data`,
  'RUN install -d -m 700 -o node $PGDATA',
  'USER node',
  `CMD ${JSON.stringify(['sh', '-ec', START_POSTGRES.join('\n')])}`,
)
// The stand-in uses the PostgreSQL of this machine. The sandbox may not be allowed to raise its limit of open files.
const ulimits = { nofile: Number(await shell('ulimit -Hn')) }
const members = Object.fromEntries([...MEMBERS, 'entry'].map((name) => [name, { ulimits }]))
const services = { ...members, db: { volumes: ['/usr:/usr:ro'] } }
writeFileSync('project/compose.override.yaml', JSON.stringify({ services }))

const replaceMembers = (): Promise<string> => shell(ofGuide('for member in'))

/** The members that run the newest image. */
async function replaced(): Promise<string[]> {
  const format = `--format '{{.Label "com.docker.compose.service"}}'`
  const found = await shell(`docker ps --filter ancestor=aries-project:latest ${format}`)
  return MEMBERS.filter((member) => found.split('\n').includes(member))
}

await step('Compose starts the cluster', async (t) => {
  await shell(
    ofGuide('cp -r node_modules/aries/config/deploy/containers'),
    ofGuide('echo "ARIES_CLUSTER_KEY'),
    ofGuide('echo "PGPASSWORD'),
  )
  addRoute('compose/aries.yaml', '{ path: /hello, task: ../tasks/hello.ts }')
  await buildProject()
  await shell(ofGuide('docker compose up --detach --wait'))
  await clients.start()
  t.match(await shell(`${ofGuide('docker compose exec n1')}`), /n3/)
  await clients.check(t)
})

await step('a good image replaces all members', async (t) => {
  await shell(RELEASES.good)
  await buildProject()
  await replaceMembers()
  t.strictSame(await replaced(), MEMBERS)
  t.match(await clients.get('/hello'), 'hello again')
  await clients.check(t)
})

await step('an image that does not load stops at the first node', async (t) => {
  await shell('docker tag aries-project aries-project:good', RELEASES.bad)
  await buildProject()
  await replaceMembers()
  t.strictSame(await replaced(), ['n1'])
  t.match(await shell('docker compose logs n1'), "Cannot find package 'only-a-dev-dependency'")
  await clients.check(t)
})

await step('the image before it comes back', async (t) => {
  await shell('docker tag aries-project:good aries-project')
  await replaceMembers()
  t.strictSame(await replaced(), MEMBERS)
  await clients.check(t)
})

/** One machine moves to the user's PostgreSQL, and then becomes two. */
import type { Test } from 'tap'
import { failsNoRequest, initProduct, PSQL, setUp, withJournals } from '../cluster.ts'
import type { Lab } from '../lab.ts'

const PASSWORD = 'a $ecret @ \\ word'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const open = () => lab.server({ firewall: false })
  const [a, b, database] = await Promise.all([open(), open(), open()])
  const url = `postgres://shop@${database.address}/shop`
  const withStore = (password: string) => `aries setup --store ${url} <<< '${password}'`

  await withJournals(t, [a, b], async () => {
    await initProduct(lab)
    await Promise.all([
      laptop.run(`aries setup ${a.login}; aries push`),
      database.run(`apt-get update; apt-get install --yes --no-install-recommends '^postgresql-[0-9]+$'
        ${PSQL} <<'END'
          CREATE ROLE shop LOGIN PASSWORD '${PASSWORD}'; CREATE DATABASE shop OWNER shop; ALTER SYSTEM SET listen_addresses = '*';\nEND
        echo 'hostssl shop shop all scram-sha-256' >> $(ls /etc/postgresql/*/main/pg_hba.conf); systemctl restart 'postgresql@*'`),
    ])
    t.match(await laptop.try(`aries setup --store ${url.replace('@', ':word@')}`), {
      stderr: 'must not have the password',
    })
    await failsNoRequest(t, 'the move', a.address, async () => {
      t.match(await laptop.try(withStore('wrong')), { code: 1, stderr: 'password' })
      await laptop.run(withStore(PASSWORD))
    })
    await failsNoRequest(t, 'a second machine', a.address, () => setUp(t, lab, b.login))
    t.equal(await lab.get(`http://${b.address}/`), 'hello')
    t.match(await setUp(t, lab), 'nothing to do')
    t.match(
      await laptop.try(`grep -rlF '${PASSWORD}' config`),
      { code: 1 },
      'the project has no password',
    )
  })
}

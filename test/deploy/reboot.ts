/**
 * `npm run test:reboot`: three Debians under real systemd, set up as the manual says, each with a node and a server of
 * `config/deploy/postgres/`. Two of them have fronts that share an address. One machine after another is rebooted while
 * clients write, and the standby loses its power while it is out. It takes a few minutes.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { dropLargePackets, type Repair } from '../helpers/bad-links.ts'
import { inOwnNetwork, Machines } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { Debian, prepareImage, whyNoDebian } from './debian.ts'

const lack = whyNoDebian()
if (lack !== undefined) {
  console.error(`the test of reboots ${lack}`)
  process.exit(1)
}
t.setTimeout(0)
// The network of the test has no way to Debian's packages.
prepareImage('bookworm-postgres')
const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const ARIES = '/srv/aries/node_modules/aries'
const SET_UP = `${ARIES}/config/deploy/postgres`
const ADDRESS = '10.77.0.100'
const MONITOR = 2
const ROLES = Object.entries({ monitor: MONITOR, primary: 0, standby: 1 })
const KEYS = Array.from({ length: 12 }, (_, i) => `k${i}`)
const PAUSE_MS = 100
const SETTLED_MS = 180_000
const AS_POSTGRES = 'runuser -u postgres -- env -C /'
const PG_AUTOCTL = `${AS_POSTGRES} -u XDG_RUNTIME_DIR PGDATA=/var/lib/postgresql/aries pg_autoctl`

const machines = await Machines.start(3)
const work = mkdtempSync(join(tmpdir(), 'aries-reboot-test-'))
const debians = [0, 1, 2].map((i) => {
  const mounts = { [ARIES]: join(import.meta.dirname, '../..'), '/usr/bin/node': process.execPath }
  const init = { image: 'bookworm-postgres', networkOfPid: machines.pidOf(i), mounts } as const
  return new Debian(join(work, `machine${i + 1}`), init)
})
t.teardown(async () => {
  await Promise.all(debians.map((debian) => debian.halt()))
  await machines.stop()
  rmSync(work, { recursive: true, force: true })
})

const hosts = debians.map((_, i) => machines.address(i))
const FILES = {
  'srv/aries/config/aries.yaml': `key: the key of the machines that reboot
encryption: required
store: postgres://aries:ofAries@${hosts[0]},${hosts[1]}/aries?target_session_attrs=read-write&sslmode=require
gossip: { preset: lan }
front: { shards: 1 }
listeners: [{ http: 0.0.0.0:8080 }]
routes: [{ path: /counter/:key, worker: ./counter.js }]
`,
  'srv/aries/config/cluster.yaml': JSON.stringify({
    cluster: 'shop',
    epoch: 1,
    virtualAddresses: [ADDRESS],
    fronts: hosts
      .slice(0, 2)
      .map((host, i) => ({ id: `f${i + 1}`, host, gossip: 7100, admin: 7300 })),
    nodes: hosts.map((host, i) => ({
      id: `n${i + 1}`,
      host,
      gossip: 7101,
      data: 7201,
      admin: 7301,
    })),
  }),
  'srv/aries/config/counter.js': `import { Worker } from 'aries'
export default class Counter extends Worker {
  fetch() {
    this.state.set('value', (this.state.get('value') ?? 0) + 1)
    return Response.json(this.state.get('value'))
  }
}
`,
  'etc/systemd/system/aries-front@.service.d/override.conf': `[Service]
AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
RestrictAddressFamilies=AF_PACKET
`,
}

function setUpCommand(role: string, i: number): string {
  return `runuser -u postgres -- ./set-up.sh ${role} ${hosts[i]} ${hosts[MONITOR]}`
}

/** Waits until the primary has a synchronous standby, and resolves with the primary's machine. */
async function primary(): Promise<number> {
  const query = `SELECT nodehost FROM pgautofailover.node WHERE reportedstate = goalstate AND health = 1
    AND goalstate IN ('primary', 'secondary') ORDER BY goalstate::text`
  let found: string[] = []
  const isWhole = async (): Promise<boolean> => {
    const { stdout } = await debians[MONITOR]!.try(
      `${AS_POSTGRES} psql -Atc "${query}" pg_auto_failover`,
    )
    found = stdout.trim().split('\n')
    return found.length === 2
  }
  await until('the primary has its standby', isWhole, SETTLED_MS)
  return hosts.indexOf(found[0]!)
}

async function reboot(i: number): Promise<void> {
  await debians[i]!.halt()
  machines.cut(i)
  // The machine stays away for longer than any failure takes to be noticed.
  await sleep(6_000)
  machines.mend(i)
  await debians[i]!.boot()
}

/** Without its members, the machine's trouble can reach clients only through the store. */
async function stopMembers(i: number): Promise<void> {
  await debians[i]!.run(`systemctl stop aries-front@f${i + 1} aries-node@n${i + 1}`)
}

/** `repair` runs while the machine is off. */
async function cutPower(i: number, repair?: Repair): Promise<void> {
  machines.cut(i)
  await debians[i]!.cutPower()
  await repair?.()
  machines.mend(i)
  await debians[i]!.boot()
}

/** Waits until the watcher's last words on a machine have this text. */
function watcherSays(i: number, words: string): Promise<void> {
  const last = `journalctl --boot --unit aries-postgres-watcher | grep -F '(${hosts[i]})' | tail -n 1`
  return until(`the watcher says "${words}"`, async () =>
    (await debians[MONITOR]!.run(last)).includes(words),
  )
}

/** Each key has one client, so each response must be the last one plus one. */
async function failsNoRequest(t: Test, action: () => Promise<unknown>): Promise<void> {
  const failures: string[] = []
  let [requests, longestMs, isStopping] = [0, 0, false]
  const clients = KEYS.map(async (key) => {
    let last: number | undefined
    while (!isStopping) {
      const beganMs = performance.now()
      try {
        const init = { method: 'POST', signal: AbortSignal.timeout(30_000) }
        const response = await fetch(`http://${ADDRESS}:8080/counter/${key}`, init)
        const body = await response.text()
        if (!response.ok) throw new Error(`${response.status} ${body}`)
        if (last !== undefined && Number(body) !== last + 1)
          throw new Error(`${body} after ${last}`)
        last = Number(body)
      } catch (error) {
        failures.push(((error as { cause?: Error }).cause ?? (error as Error)).message)
        last = undefined
      }
      requests++
      longestMs = Math.max(longestMs, performance.now() - beganMs)
      await sleep(PAUSE_MS)
    }
  })
  try {
    await action()
    await primary()
  } finally {
    isStopping = true
    await Promise.all(clients)
  }
  t.comment(
    `${failures.length} of ${requests} requests failed; the slowest took ${Math.round(longestMs)} ms`,
  )
  t.same([...new Set(failures)], [])
}

/** Gives each node workers, so that every reboot has to move some. */
async function spreadWorkers(): Promise<void> {
  const aries = `ARIES_CONFIG=/srv/aries/config/aries.yaml node ${ARIES}/src/cli/bin.js`
  for (const [i, key] of KEYS.slice(0, 3).entries()) {
    await until(`${key} is on n${i + 1}`, async () => {
      await (await fetch(`http://${ADDRESS}:8080/counter/${key}`, { method: 'POST' })).text()
      return (await debians[MONITOR]!.try(`${aries} move counter/${key} n${i + 1}`)).code === 0
    })
  }
}

async function logs(): Promise<string> {
  const read = (debian: Debian) => debian.run("journalctl --no-pager --lines 150 --unit 'aries-*'")
  return (await Promise.all(debians.map(read))).join('\n\n')
}

await Promise.all(debians.map((debian) => debian.boot()))
for (const [role, i] of ROLES) {
  await debians[i]!.run(`cd ${SET_UP}
    systemctl mask --now postgresql@15-main
    export FAILOVER_PASSWORD=ofTheServers STORE_PASSWORD=ofAries XDG_RUNTIME_DIR=/run/user/0
    ${setUpCommand(role, i)}
    cp aries-postgres.service /etc/systemd/system/
    systemctl enable --now aries-postgres`)
}
await debians[MONITOR]!.run(`cp ${SET_UP}/aries-postgres-watcher.service /etc/systemd/system/
  systemctl enable --now aries-postgres-watcher`)
await primary()
await Promise.all(
  debians.map((debian, i) => {
    writeFiles(debian.root, FILES)
    return debian.run(`useradd --system --home-dir /var/lib/aries aries
      chmod -R go=rX /srv/aries/config
      cp ${ARIES}/config/deploy/aries-*@.service /etc/systemd/system/
      systemctl enable --now aries-node@n${i + 1} ${i === MONITOR ? '' : `aries-front@f${i + 1}`}`)
  }),
)

const EVENTS: Record<string, (ofPrimary: number) => Promise<unknown>> = {
  'running set-up.sh again': async () => {
    for (const [role, i] of ROLES) await debians[i]!.run(`cd ${SET_UP}; ${setUpCommand(role, i)}`)
  },
  "a reboot of the primary's machine": reboot,
  "servicing the primary's machine": async (i) => {
    await debians[i]!.run(`${PG_AUTOCTL} enable maintenance --allow-failover`)
    await reboot(i)
    await debians[i]!.run(`${PG_AUTOCTL} disable maintenance`)
  },
  "a reboot of the standby's machine": (i) => reboot(1 - i),
  "a reboot of the monitor's machine": () => reboot(MONITOR),
  'a power cut of the standby that the watcher has taken out': async (i) => {
    await stopMembers(1 - i)
    const repair = await dropLargePackets(1 - i)
    await watcherSays(1 - i, 'is taken out')
    await cutPower(1 - i, repair)
  },
  'a power cut of the standby in maintenance': async (i) => {
    await stopMembers(1 - i)
    await debians[1 - i]!.run(`${PG_AUTOCTL} enable maintenance`)
    await cutPower(1 - i)
    await debians[1 - i]!.run(`${PG_AUTOCTL} disable maintenance`)
  },
}
for (const [name, event] of Object.entries(EVENTS)) {
  await t.test(`${name} fails no request`, { timeout: 600_000 }, async (t) => {
    t.teardown(async () => t.passing() || console.error(await logs()))
    await spreadWorkers()
    const ofPrimary = await primary()
    for (const i of [0, 1]) await watcherSays(i, 'is good')
    await failsNoRequest(t, () => event(ofPrimary))
  })
}

/** Everything that `npm run bench -- NAME` runs. */
import { basename } from 'node:path'

export interface Program {
  readonly name: string
  /** In this folder. */
  readonly file: string
  readonly about: string
}

/** With the minutes of a run without options on two cores. */
export const BENCHMARKS: readonly (Program & { readonly minutes: number })[] = [
  bench('site', 7, 'HTTPS from the start on, beside HAProxy, nginx, Caddy and Traefik'),
  bench('front', 12, 'CPU for forwarding, beside HAProxy, nginx and Node proxies'),
  bench('balance', 15, 'unequal, slow and failing servers, beside HAProxy and nginx'),
  bench('overload', 5, 'responses in time at up to ten times the capacity, and beside HAProxy'),
  bench('surge', 1, 'a surge of autocannon on the demo, with a latency target and without'),
  bench('troubles', 3, 'a stalled log, crashes, hangs and little memory, beside HAProxy (root)'),
  bench(
    'handover',
    17,
    'what clients notice when their front is drained or dies, beside HAProxy with keepalived',
  ),
  bench('year', 120, 'the outage of thirteen kinds of programs by the events of a year (root)'),
  bench('availability', 9, 'outages by cables and commands, beside HAProxy with keepalived'),
  bench('tasks', 4, 'tasks and uploads, beside two Node processes behind nginx'),
  bench('commands', 3, 'Express as a command, as upstreams, and behind nginx (root)'),
  bench('copies', 4, '`copies: auto` in a peak of traffic, beside fixed numbers and pm2 (root)'),
  bench('first-tasks', 1, 'the first tasks on a node that has just restarted'),
  bench('sql', 8, 'inserts into databases, beside workerd and Express on PostgreSQL'),
  bench('objects', 6, 'a project with Durable Objects, beside workerd'),
  bench('ceiling', 3, 'writes that one PostgreSQL with a standby carries, beside pgbench'),
  bench('backup', 13, 'commits during a backup and beside a large neighbour, in both stores'),
  bench('outage', 2, '10,000 open workers and 5,000 WebSockets while PostgreSQL is away'),
  bench('single', 5, 'how often a failover of PostgreSQL stops a single copy (root)'),
  bench('push', 5, 'pushes and a rollback of a large project, under load (root)'),
  bench('ssh', 4, 'commands through SSH for small and large projects, beside rsync (root)'),
  bench('application', 1, 'requests to Express as one worker, beside another checkout'),
  bench('long-answers', 14, 'answers of four minutes through a deploy, a drain and a restart'),
  bench('hocuspocus', 2, 'lost edits of a Hocuspocus server in ten deploys'),
  bench('moves', 25, 'live moves, their neighbours, and workers whose process is killed'),
  bench('unequal', 3, 'throughput of unequal nodes without moves, with them, and placed by hand'),
  bench('processes', 4, 'work of twelve background processes on unequal nodes, and after a join'),
  bench('scaling', 10, 'throughput of 1, 2, 4 and 8 equal nodes, for tasks and workers'),
  bench('keys', 10, 'memory and speed while a million keys are used once'),
  bench('sleepers', 2, 'a deploy, a drain and a failover with 100,000 sleeping workers'),
  bench('page', 4, 'CPU that an open admin page costs, with 10,000 workers and 200 routes (root)'),
  bench('hosts', 9, 'workers in 1 to 16 host processes of a node'),
  bench('sizing', 3, 'memory of each process, and the requests that a core of it carries'),
  bench('growth', 7, 'workers that grow unevenly on nodes of unequal memory'),
  bench('start', 5, 'start times, and memory and CPU at rest'),
  bench('idle', 3, 'memory and CPU of a machine at rest, beside nginx with pm2 (root)'),
  bench('peers', 10, 'start, memory, writes, a crash and moves, beside Rivet and workerd'),
  bench('examples', 1, 'lines of the examples, beside the same as Durable Objects'),
  bench('demo', 5, 'capacity and latency of the demo'),
]

/** They search for faults. */
export const CHECKS: readonly Program[] = [
  { name: 'chaos', file: 'chaos.ts', about: 'breaks real processes at random' },
  {
    name: 'store-chaos',
    file: 'store-chaos.ts',
    about: "breaks two of PostgreSQL's machines at a time (root)",
  },
  {
    name: 'soak',
    file: 'soak.ts',
    about:
      'checks that memory and open files do not grow, and that no member leaves service as sick',
  },
  { name: 'storm', file: 'storm.ts', about: 'opens many connections, most of them broken' },
  { name: 'fuzz', file: 'fuzz.ts', about: 'runs the fuzz tests with new seeds' },
  { name: 'upgrade', file: 'upgrade.ts', about: 'upgrades a cluster under load, and back' },
  {
    name: 'compare-objects',
    file: 'compare-objects.ts',
    about: 'runs random programs in workerd and in Aries',
  },
]

export const PROGRAMS: readonly Program[] = [...BENCHMARKS, ...CHECKS]

function bench(name: string, minutes: number, about: string): (typeof BENCHMARKS)[number] {
  return { name, file: `bench-${name}.ts`, minutes, about }
}

/** The program that this process runs. */
export function runningProgram(): Program | undefined {
  return PROGRAMS.find(({ file }) => file === basename(process.argv[1] ?? ''))
}

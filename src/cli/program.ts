/**
 * All commands, also the source of `docs/reference/cli.md`. Their code is imported when they run. A command that only
 * asks the cluster and prints the answer comes from its row in `OPERATIONS`.
 */

import { Argument, Command, InvalidArgumentError, Option } from 'commander'
import type { CommandParam, Operation } from '../admin/operation.ts'
import { OPERATION_ROWS, OPERATIONS, type OperationName } from '../admin/operations.ts'
import { parseAddress } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { FINISH_TIMEOUT_MS_MAX } from '../base/finish-time.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../base/identity.ts'
import { VERSION } from '../base/version.ts'
import { IN_COMMAND } from '../config/running.ts'
import { formatQuantity, quantityForms, readQuantity, type Unit } from '../config/text/units.ts'
import { WORKER_ORDERS, WORKERS_LIMIT_MAX } from '../wire/rpc.ts'
import { TRIAL_MS_MAX } from '../wire/trial.ts'
import { completion, SHELLS } from './completion.ts'
import { ADMIN_DEFAULT, type ReadOptions } from './terminal/options.ts'
import { writableFile } from './terminal/report-file.ts'

class AriesCommand extends Command {
  readonly #exit: (code: number) => void

  constructor(name: string | undefined, exit: (code: number) => void) {
    super(name)
    this.#exit = exit
  }

  override createCommand(name?: string): AriesCommand {
    return new AriesCommand(name, this.#exit)
  }

  notes(text: string): this {
    return this.addHelpText('after', text)
  }

  example(...lines: readonly string[]): this {
    return this.notes(`\nExample:\n${lines.map((line) => `  $ ${line}`).join('\n')}`)
  }

  /** `load` imports the function of the command, which may resolve with an exit code. */
  runs(load: () => Promise<(...args: never[]) => unknown>): this {
    return this.action(async (...args) => {
      const run = (await load()) as (...args: unknown[]) => unknown
      // The last argument is the command itself.
      const code = await run(...args.slice(0, -1))
      if (typeof code === 'number') this.#exit(code)
    })
  }
}

/** `exit` receives the exit code of commands that set one. */
export function buildProgram(exit: (code: number) => void = () => {}): Command {
  const program = new AriesCommand('aries', exit)
    .description(
      'A reverse proxy and load balancer, and a cluster that runs tasks and stateful workers.',
    )
    .version(VERSION, '-V, --version', 'print the version')
    .helpOption('-h, --help', 'print this help')
    .helpCommand('help [command]', 'print the help of a command')
    .enablePositionalOptions()
    .configureHelp({ showGlobalOptions: false })
    // `commandLine` prints the errors.
    .configureOutput({ outputError: () => {} })
    .addHelpText('after', AFTER)
  addRunning(program)
  addReading(program)
  addChanging(program)
  addVariables(program)
  addSimulating(program)
  addJobs(program)
  // Those that were given no place in the help stand at its end.
  for (const [name, { command }] of OPERATION_ROWS) {
    const isMissing =
      command && !program.commands.some((each) => each.name() === (command.name ?? name))
    if (isMissing) addPlain(program, name)
  }
  return program
}

const AFTER = `
To begin: \`aries init\` in your project, or \`aries proxy\` for a load balancer (docs/guides/quick-start.md).

Commands use the cluster of the nearest \`config/aries.yaml\` or wrangler file, or of \`./aries.yaml\`,
at its first member that responds, through SSH if the file has \`ssh\`. Without a file, they use
${ADMIN_DEFAULT}, or with the Debian package /etc/aries/aries.yaml.
Commands that change a cluster print its name first.
Exit codes: 0 success, 1 refused or failed, 2 wrong usage, 78 invalid configuration.
Environment: ARIES_ADMIN, ARIES_CLUSTER_KEY (default: the key of the configuration), ARIES_CONFIG, ARIES_ENVIRONMENT_FILE (values for the variables of the configuration, read again when they change), ARIES_SSH_USER (replaces the login name in \`ssh\`), ARIES_WARM_UP (off: members skip their warm-up), ARIES_LOG (a log level; debug also prints stack traces), NO_COLOR.`

const FORCE_HELP =
  'take over from a running push, and go on without members that fail or do not answer; they catch up by themselves'

const CONFIG = new Option(
  '--config <file>',
  'configuration file (default: the nearest config/aries.yaml or wrangler file, or ./aries.yaml)',
).env('ARIES_CONFIG')
const MAP = new Option('--map <file>', 'cluster file, in place of the one in the configuration')
const ENVIRONMENT = new Option(
  '-e, --env <name>',
  'environment of the project in the wrangler file',
).env('CLOUDFLARE_ENV')
const BIND = new Option(
  '--bind <address>',
  'IP address to listen on, in place of the one in the cluster file',
).env('ARIES_BIND')
const ADVERTISE = new Option(
  '--advertise <address>',
  'IP address at which other members reach this one, in place of the host in the cluster file',
).env('ARIES_ADVERTISE')
const FINISH_TIMEOUT = new Option(
  '--finish-timeout <duration>',
  'cut the responses and end the old processes that still run after this time, also those of earlier commands; 0: now (default: finishTimeoutMs)',
).argParser(durationOption(FINISH_TIMEOUT_MS_MAX))
const JSON_OPTION = new Option('--json', 'print JSON, including errors')

function addRunning(program: AriesCommand): void {
  command(program, 'init', 'write the configuration of a project, or create a small one')
    .argument('[folder]', 'folder of the project, which need not exist', '.')
    .option('--command <line>', 'create only a configuration that runs this program unchanged')
    .notes(`
With a Procfile, a start script or a wrangler file, writes only the configuration that runs the project.
Otherwise also creates a task, a worker and its test. Existing files stay unchanged.`)
    .example('aries init', 'aries init visits', "aries init --command 'python3 app.py'")
    .runs(async () => (await import('./init.ts')).init)
  command(program, 'setup', 'make machines ready for `aries push`, or upgrade their Aries')
    .argument(
      '[machine...]',
      'as you name it to ssh; it is added to those in `ssh` of the configuration',
    )
    .addOption(CONFIG)
    .option(
      '--domain <name>',
      "serve this domain by HTTPS, and accept the terms of Let's Encrypt; may be repeated",
      (name, before?: string[]) => [...(before ?? []), name],
    )
    .option('--store <url>', 'use this PostgreSQL of your own; set-up asks for its password')
    .option(
      '--virtual-ip <address>',
      'let the fronts share this unused address; may be repeated',
      (address, before?: string[]) => [...(before ?? []), address],
    )
    .option('--allow-localhost <name...>', 'variables that name a service which every machine has')
    .option(
      '--replace <old>',
      'give this machine up, dead or alive, for the bare one that you name',
    )
    .option('--remove <old>', 'give this machine up, dead or alive')
    .option('--yes', 'give it up without a question')
    .option('--dry-run', 'only check the machines, and show the plan')
    .option('--restore <file>', 'put this file of `aries backup` onto a bare machine')
    .option('--downgrade', 'install this Aries although the machine has a newer one')
    .addOption(JSON_OPTION)
    .notes(`
Installs this Aries on Debian or Ubuntu, makes the cluster key, starts a front and a node, and names the
machine in config/aries.yaml. Three machines also get a PostgreSQL that survives the loss of one.
It checks first, and can always run again: docs/reference/setup.md.`)
    .example(
      'aries setup root@203.0.113.5 --domain shop.example',
      'aries setup root@203.0.113.6 root@203.0.113.7',
      'aries setup --replace root@203.0.113.6 root@203.0.113.9',
      'aries setup --dry-run',
    )
    .runs(async () => (await import('./setup.ts')).setup)
  command(program, 'dev', 'start the whole configured cluster on this machine')
    .addOption(CONFIG)
    .addOption(ENVIRONMENT)
    .option(
      '--nodes <n>',
      'number of nodes, in place of those in the cluster file',
      countOption(100),
    )
    .option('--no-restart', 'do not restart processes that crashed')
    .example('aries dev --nodes 5')
    .runs(async () => {
      refuseUnfitPlace()
      return (await import('./dev/dev.ts')).dev
    })
  command(program, 'front', 'run one front (reverse proxy) in the foreground')
    .addOption(CONFIG)
    .addOption(MAP)
    .addOption(ENVIRONMENT)
    .option('--id <id>', 'id of the front', 'f1')
    .addOption(BIND)
    .addOption(ADVERTISE)
    .option(
      '--ports <gossip,admin>',
      'with --advertise: join if the cluster file does not have the front',
    )
    .option(
      '--supervise',
      'hold the listening sockets in a parent process, which replaces a front that dies or hangs',
    )
    .example('aries front --id f1')
    .runs(async () => (await frontCode(() => import('./members/front.ts'))).front)
  command(program, 'node', 'run one node in the foreground')
    .addOption(CONFIG)
    .addOption(MAP)
    .addOption(ENVIRONMENT)
    .requiredOption('--id <id>', 'id of the node')
    .addOption(BIND)
    .addOption(ADVERTISE)
    .option(
      '--ports <gossip,data,admin>',
      'with --advertise: join if the cluster file does not have the node',
    )
    .option('--speed <factor>', 'with --ports: speed of its cores, as in the cluster file')
    .option('--join <address>', '--advertise for a node that is not in the cluster file')
    .example('aries node --id n4')
    .runs(async () => (await memberCode(() => import('./members/node.ts'))).node)
  command(program, 'proxy', 'balance HTTP requests over upstreams, without a configuration file')
    .argument('<listen>', 'address for clients: host:port, or :port for this machine only')
    .argument('<upstream...>', 'URLs of the upstreams')
    .option('--health <path>', 'check upstreams at this path, which must respond with 200 to 399')
    .option(
      '--latency-target <time>',
      'under overload, refuse what would take longer, such as 500ms',
    )
    .option('--sticky', 'sticky sessions: keep each client at one upstream, by a cookie')
    .option('--upstream-host <host>', 'Host header for the upstreams, or `upstream` for their own')
    .option('--cert <file>', 'accept HTTPS with this certificate and its chain (PEM)')
    .option('--key <file>', 'private key of the certificate (PEM)')
    .notes(`
Runs one front in the foreground, and prints the address of its admin API for the other commands.
For more than one route, use a configuration: docs/guides/load-balancing.md.`)
    .example('aries proxy :8080 http://127.0.0.1:3000 http://127.0.0.1:3001')
    .runs(async () => (await frontCode(() => import('./members/proxy.ts'))).proxy)
  command(program, 'watch-postgres', 'take out a server of PostgreSQL whose link makes writes late')
    .notes(`
Runs in the foreground, as the user postgres, on the monitor's machine of the shipped set-up. It needs
\`ping\`, and no configuration. The unit aries-postgres-watcher runs it: docs/reference/postgresql.md.`)
    .example('aries watch-postgres')
    .runs(async () => (await import('../watcher/watcher.ts')).watchPostgres)
}

/** Imports a command that runs a front. The threads of the front load their code at the same time. */
async function frontCode<T>(load: () => Promise<T>): Promise<T> {
  return memberCode(async () => {
    const { startFrontThreads } = await import('../front/shards/early-threads.ts')
    startFrontThreads()
    return load()
  })
}

async function memberCode<T>(load: () => Promise<T>): Promise<T> {
  refuseUnfitPlace()
  const { keepFiles } = await import('./members/keep-files.ts')
  keepFiles()
  return load()
}

/** Members need signals, process groups and inherited sockets. Without them they would fail late and obscurely. */
function refuseUnfitPlace(): void {
  const command = process.env[IN_COMMAND]
  if (command !== undefined) {
    const words = `the command ${command} starts Aries itself; name the program that listens on $PORT, such as \`node server.js\``
    throw new AriesError('ARIES_E_USAGE', words)
  }
  if (process.platform !== 'win32') return
  throw new AriesError('ARIES_E_USAGE', 'fronts and nodes do not run on Windows; use WSL 2')
}

function addReading(program: AriesCommand): void {
  command(program, 'check', 'check the configuration and the cluster file')
    .addOption(CONFIG)
    .addOption(MAP)
    .addOption(ENVIRONMENT)
    .addOption(
      new Option(
        '--member <role>',
        'check only what it needs to start, and load no module',
      ).choices(['front', 'node']),
    )
    .addOption(JSON_OPTION)
    .notes(`
Also checks that the current user can read the certificates and write the store file, and that each
module loads. Lists the routes in order, and warns about those that can never match. With the Debian
package, \`sudo aries check\` checks /etc/aries/aries.yaml as the user of the service.`)
    .example('aries check --config /etc/aries/aries.yaml')
    .runs(async () => (await import('./check/check.ts')).check)
  command(program, 'hash-password', 'print the hash of a password, for `auth.basic` of a route')
    .notes(`
Asks for the password, or reads the first line of the standard input.`)
    .example('aries hash-password')
    .runs(async () => (await import('./hash-password.ts')).printPasswordHash)
  command(program, 'completion', 'print a script with which a shell completes commands')
    .addArgument(new Argument('<shell>', 'the shell').choices(SHELLS))
    .notes(`
Add it to the file that the shell reads when it starts:
  bash, zsh  source <(aries completion bash)
  fish       aries completion fish | source`)
    .example('aries completion bash')
    .action(async (shell) => {
      const { print } = await import('./terminal/output.ts')
      print(completion(program, shell))
    })
  reading(program, 'status', 'show members, readiness, processes, routes and problems')
    .option('--check', 'exit with 1 if there is a warning, or a member is not ready')
    .example('aries status', 'aries status --check')
    .runs(async () => (await import('./status.ts')).status)
  reading(program, 'page', 'open the admin page in the browser, also through SSH')
    .option('--port <n>', 'loopback port of the page (default: a free one)', countOption(65_535))
    .option('--no-open', 'only print the address')
    .notes(`
Runs until Ctrl-C. The address has a secret, without which other users and web sites get nothing.`)
    .example('aries page')
    .runs(async () => (await import('./page.ts')).page)
  program
    .command('tunnel', { hidden: true })
    .description('pass on the requests of a command that has logged in by SSH')
    .addOption(CONFIG)
    .action(async (options) => (await import('./admin/tunnel-end.ts')).tunnelEnd(options))
  reading(program, 'nodes', 'show the members with their load and cost')
    .example('aries nodes --json')
    .runs(async () => (await import('./node-commands.ts')).nodes)
  reading(program, 'ps', 'show the workers and the copies of commands, with their resource usage')
    .option('--limit <n>', 'maximum number of workers to show', countOption(WORKERS_LIMIT_MAX), 50)
    .addOption(
      new Option('--order <order>', 'sort by load, by name or by another column')
        .choices(WORKER_ORDERS)
        .default('load'),
    )
    .option('--after <class/key>', 'sort by name and start after this worker', workerIdIn)
    .addOption(
      new Option('--all', 'list the workers in the store, open or not, by name').conflicts('order'),
    )
    .option('--class <name>', 'with --all: only workers of this class')
    .option('--prefix <text>', 'with --all and --class: only keys that begin with this text')
    .notes(`
Without --all, shows the open workers. The first request to a worker opens it. --json prints only workers;
\`aries status --json\` has the copies.`)
    .example('aries ps --order name --limit 1000', 'aries ps --all --class order --prefix 2024-')
    .action(async (options) => {
      if (options.all) await (await import('./stored-workers.ts')).listStored(options)
      else if (options.class === undefined && options.prefix === undefined) {
        await (await import('./ps.ts')).ps(options)
      } else throw new AriesError('ARIES_E_USAGE', '--class and --prefix need --all')
    })
  guarded(program, 'schedules', 'show the schedules with their next times and last runs')
    .argument('[name]', 'only this schedule, with its last ten runs')
    .option('--run', 'start its command now')
    .example('aries schedules', 'aries schedules nightly --run')
    .runs(async () => (await import('./schedules.ts')).schedules)
  addPlain(program, 'state')
  reading(program, 'sql', 'read the committed database of a worker')
    .addArgument(workerArgument())
    .argument('[statement]', 'what to read (default: the tables and indexes)')
    .notes(`
The statement runs on a snapshot in this process, so it cannot change or delay the worker.`)
    .example('aries sql shop/paris "SELECT count(*) FROM orders"')
    .runs(async () => (await import('./checkpoints/sql.ts')).sql)
  reading(program, 'top', 'watch members and workers live')
    .option('--once', 'print both tables once, without a terminal')
    .addOption(
      new Option('--view <table>', 'table to show first')
        .choices(['nodes', 'workers'])
        .default('nodes'),
    )
    .option('--sort <order>', 'column to sort that table by, for example `cpu`')
    .option('--filter <text>', 'show only members or workers whose name contains this')
    .notes(`
Keys: q quits, tab switches the table, left, right or a letter changes the sort column, r reverses the
order, / filters (enter keeps the filter, escape clears it), space pauses. Shows as many workers as fit.`)
    .example('aries top --view workers --sort requests')
    .runs(async () => (await import('./top/top.ts')).top)
  reading(program, 'explain', 'show why a worker, a copy or a request was placed on its node')
    .addArgument(workerArgument().argOptional())
    .option('--requests', 'list the requests that fronts recorded (front.explain)')
    .option('--request <id>', 'show one of them, by request id or trace id')
    .option('--command <name>', 'show the copies of a command with a `count`')
    .example('aries explain counter/a', 'aries explain --command mailer')
    .action(async (worker, options) => {
      const { requests, request, command } = options
      if ([worker, requests, request, command].filter((each) => each !== undefined).length !== 1) {
        const words = 'give a worker, --requests or --request <id>, or --command <name>'
        throw new AriesError('ARIES_E_USAGE', words)
      }
      if (worker) await (await import('./worker-commands.ts')).explain(worker, options)
      else if (command !== undefined)
        await (await import('./explain-command.ts')).explainCommand(command, options)
      else await (await import('./explain-requests.ts')).explainRequests(options)
    })
}

function addChanging(program: AriesCommand): void {
  guarded(program, 'move', 'move a worker to another node while it serves')
    .addArgument(workerArgument())
    .argument('<node>', 'id of the target node')
    .addOption(FINISH_TIMEOUT)
    .example('aries move counter/a n3')
    .runs(async () => (await import('./move.ts')).move)
  addPlain(program, 'freeze')
  addPlain(program, 'thaw')
  guarded(program, 'delete', 'delete a worker with its state')
    .addArgument(workerArgument())
    .option('--yes', 'do not ask')
    .notes(`
Closes the connections of its clients. Replies by Idempotency-Key are kept until they expire. The next
request begins a new worker. To keep the state, run \`aries checkpoint\` first.`)
    .example('aries delete counter/a --yes')
    .runs(async () => (await import('./worker-commands.ts')).deleteWorker)
  reading(program, 'checkpoint', 'back up the state of workers while they serve')
    .addArgument(workerArgument().argOptional())
    .option('--output <file>', 'write to this file, not to standard output')
    .option('--all', 'save all workers, each to a file in the folder of --output')
    .option('--sqlite <file>', 'save only its database, as a file that every SQLite opens')
    .example('aries checkpoint counter/a > a.checkpoint', 'aries checkpoint --all --output backup')
    .runs(async () => (await import('./checkpoints/checkpoint.ts')).checkpoint)
  guarded(program, 'recover', 'restore a worker from a checkpoint')
    .argument('<file>', 'a file or a folder that `aries checkpoint` wrote, or a SQLite database')
    .option('--as <class/key>', 'restore into this worker, not the original one', workerIdIn)
    .option('--replace', 'overwrite the current state of the worker')
    .example('aries recover a.checkpoint --as counter/b')
    .runs(async () => (await import('./checkpoints/checkpoint.ts')).recover)
  reading(program, 'push', 'bring the code and configuration of this project to all machines')
    .addOption(CONFIG)
    .option('--dry-run', 'only list the files that would go, and those that are left out')
    .option(
      '--trial <duration>',
      'judge the release by real traffic for this long; 0: no trial and no push.check (default: deploy.trialMs, or 30s if that is not set)',
      durationOption(TRIAL_MS_MAX),
    )
    .option(
      '--yes',
      'do not ask, as before a route with traffic is removed or a commit is taken back',
    )
    .option('--force', FORCE_HELP)
    .option('--list-kept', 'name the deleted files that stay public for open pages')
    .option('--skip-before', 'do not run push.before')
    .addOption(
      new Option(
        '--rerun-before',
        'run push.before although the outcome of its last run is not known',
      ).conflicts('skipBefore'),
    )
    .addOption(FINISH_TIMEOUT)
    .notes(`
The cluster keeps its release if a member objects, the trial fails, or you press Ctrl-C.
Machines opt in: see docs/reference/releases.md.
With --force --trial 0, all nodes switch at once, and running turns get 5 s.`)
    .example('aries push', 'aries push --dry-run', 'aries push --force --trial 0')
    .runs(async () => (await import('./deploy/push.ts')).push)
  reading(program, 'releases', 'show what was pushed when, by whom, and with which outcome')
    .example('aries releases')
    .runs(async () => (await import('./deploy/push.ts')).releases)
  reading(program, 'rollback', 'return to an earlier release')
    .argument('[release]', 'its name, or the first characters of it (default: the release before)')
    .option('--yes', 'do not ask before a route or listener with traffic is removed')
    .option('--force', FORCE_HELP)
    .option('--list-kept', 'name the deleted files that stay public for open pages')
    .addOption(FINISH_TIMEOUT)
    .notes(`
The machines have the last ten accepted releases. A rollback has no trial, and keeps the cluster file.
All nodes switch at once. Slow turns finish, unless their class hangs. With --force, they get 5 s.`)
    .example('aries rollback', 'aries rollback 3f9a1c')
    .runs(async () => (await import('./deploy/push.ts')).rollback)
  guarded(program, 'deploy', 'load the current code of workers and tasks from disk')
    .option('--node <id...>', 'only these nodes, in this order (default: all live nodes)')
    .option(
      '--trial <duration>',
      'judge the new code by real traffic for this long, and undo it if it is worse; 0: no trial (default: deploy.trialMs, or 30s if that is not set)',
      durationOption(TRIAL_MS_MAX),
    )
    .addOption(
      new Option(
        '--cancel',
        'undo the running deploy or trial; with --finish-timeout, also end old processes',
      ).conflicts(['trial', 'node']),
    )
    .addOption(FINISH_TIMEOUT)
    .notes(`
Workers move into new processes while they serve, and tasks follow. It waits for a running deploy.

Without a trial, one worker of each class moves first, on one node after another, and then all others.
With a trial, a twentieth of the workers gets the new code first, then all work.

A failure or Ctrl-C undoes the deploy on all nodes. The deploy goes on if the command ends otherwise.
See docs/reference/deploys.md.`)
    .example('aries deploy', 'aries deploy --trial 2m', 'aries deploy --trial 0')
    .runs(async () => (await import('./deploy/deploy.ts')).deploy)
  guarded(program, 'restart', 'restart members without losing requests (rolling upgrade)')
    .argument(
      '[member...]',
      'ids of nodes and fronts (default: all live nodes, and fronts that share addresses)',
    )
    .addOption(FINISH_TIMEOUT)
    .option('--dry-run', 'only check that the members would start again')
    .option('--command <name>', 'replace the copies of this command, and restart no member')
    .notes(`
For a new version of Aries or Node.js, or settings that need a restart. If the installed version refuses
the configuration of a member, none is touched. Nodes are drained and restarted one by one. Ctrl-C
leaves the current node in use. Workers that no other node can take stay; their clients wait, connected.
A front hands its listening sockets and its clients to a new process: see
docs/reference/front-restart.md. One with virtual IPs is drained first, if another can take them.`)
    .example('aries restart n1 f1')
    .runs(async () => (await import('./restart.ts')).restart)
  command(
    program,
    'backup',
    'fetch the store, the key and the running release into one encrypted file',
  )
    .addOption(CONFIG)
    .option('--output <file>', 'write this file (default: a new one in ~/aries-backups)')
    .addOption(JSON_OPTION)
    .notes(`
For a machine of aries setup, which also restores the file: docs/guides/storage.md. Asks for a passphrase,
or reads the first line of the standard input. Linked folders and your own database are not in the file.`)
    .example('aries backup --output shop.backup')
    .runs(async () => (await import('./backup/backup.ts')).backup)
  program
    .command('backup-here', { hidden: true })
    .description('used on a machine by its daily timer, `aries backup` and `aries setup --restore`')
    .addArgument(new Argument('<job>', 'what to do').choices(['daily', 'send', 'restore']))
    .argument('[folder]', 'where to write')
    .addOption(CONFIG)
    .runs(async () => (await import('./backup/here.ts')).backupHere)
  program
    .command('move-store', { hidden: true })
    .description('used on a machine by `aries setup`, to move its store to PostgreSQL')
    .addOption(CONFIG)
    .runs(async () => (await import('./move-store.ts')).moveStoreHere)
  program
    .command('check-growth', { hidden: true })
    .description('used on a machine by `aries setup`, to find what would break on several machines')
    .argument('[allowed...]', 'variables that may name a service at localhost')
    .addOption(CONFIG)
    .runs(async () => (await import('./move-store.ts')).checkGrowth)
  program
    .command('list-pinned', { hidden: true })
    .description('used on a machine by `aries setup`, before it gives another one up')
    .argument('[node...]', 'the nodes of that machine')
    .addOption(CONFIG)
    .runs(async () => (await import('./move-store.ts')).listPinned)
  command(program, 'adopt-store', 'assign the configured store to the configured cluster')
    .addOption(CONFIG)
    .addOption(MAP)
    .addOption(
      new Option(
        '--pending <choice>',
        'what becomes of the alarms and unfinished jobs in the store: run after a renaming, drop for a clone',
      ).choices(['run', 'drop']),
    )
    .addOption(JSON_OPTION)
    .notes(`
A store belongs to one cluster, by name. After renaming a cluster, or copying the store of another
cluster, stop all nodes that use the store, run this command once, and start the nodes.
If the store has alarms or unfinished jobs, the command needs --pending.`)
    .example('aries adopt-store --config config/aries.yaml --pending drop')
    .runs(async () => (await import('./adopt-store.ts')).adoptStore)
  const keys = program.command('keys').description('show and rotate the keys of the cluster')
  reading(keys, 'status', 'show the ids of the keys that members use and accept')
    .example('aries keys status')
    .runs(async () => (await import('./keys.ts')).keysStatus)
  guarded(keys, 'rotate', 'replace the key of all members while they serve')
    .addOption(CONFIG)
    .addOption(MAP)
    .option('--force', 'continue although members are away; they cannot come back with the old key')
    .notes(`
Installs the new key, switches to it, and then removes the old key. Every member needs a \`keyFile\`.
If the command is interrupted, run it again.`)
    .example('aries keys rotate')
    .runs(async () => (await import('./keys.ts')).keysRotate)
  guarded(program, 'drain', 'move all workers off a node, or all virtual IPs off a front')
    .argument('<node>', 'id of the node or front')
    .addOption(FINISH_TIMEOUT)
    .notes(`
Nothing new is placed there until \`aries undrain\`. The connections of a front move with its addresses
as far as they can: see docs/reference/high-availability.md. The drain of a node waits
for running responses, and exits with 1 if it had to cut some: see docs/reference/running-work.md.

--force is for a member that is too sick to hand anything over. Running requests then fail, jobs start
again, and most connections close. Ask a healthy member.`)
    .option('--force', 'take everything from the member without its help, as a failover does')
    .example('aries drain n2', 'aries drain f1', 'aries drain --force n2')
    .runs(async () => (await import('./node-commands.ts')).drain)
  guarded(program, 'undrain', 'put a drained, cordoned or sick member back into use')
    .argument('<node>', 'id of the node or front')
    .example('aries undrain n2')
    .runs(async () => (await import('./node-commands.ts')).undrain)
  reading(program, 'upstreams', 'list the upstreams with their health and drain state')
    .example('aries upstreams')
    .runs(async () => (await import('./upstreams.ts')).upstreams)
  guarded(program, 'drain-upstream', 'send no new clients to an upstream and wait until it is idle')
    .argument('<url>', 'URL of the upstream, as in the configuration')
    .option(
      '--for <time>',
      'how long clients bound by cookie may stay, for example `10m`, or in seconds',
      quantityOption('s', 1, 604_800),
      600,
    )
    .option('--no-wait', 'do not wait until its last request is finished')
    .notes(`
This applies to the fronts that are alive now, and outlasts their restarts. For all fronts,
set \`drain: true\` in the configuration.`)
    .example('aries drain-upstream http://10.0.0.1:8080 --for 60')
    .runs(async () => (await import('./upstreams.ts')).drainUpstream)
  guarded(program, 'undrain-upstream', 'put a drained upstream back into use')
    .argument('<url>', 'URL of the upstream, as in the configuration')
    .example('aries undrain-upstream http://10.0.0.1:8080')
    .runs(async () => (await import('./upstreams.ts')).undrainUpstream)
  addPlain(program, 'cordon')
}

function addSimulating(program: AriesCommand): void {
  command(program, 'simulate', 'compare placement policies on a simulated cluster')
    .option('--scenario <name|file>', 'an included scenario or a file', 'epvm')
    .option('--policy <name...>', 'only these policies; the others are compared to the first')
    .option('--seeds <n>', 'number of runs, each with other jobs', countOption(100_000), 200)
    .option('--from <seed>', 'first seed', countOption(2 ** 31), 1)
    .option('--quick', 'a short run with at most 20 seeds; for scaling, up to 64 nodes')
    .option('--json <file>', 'also write the results to this file', writableFile)
    .notes(`
With the same seed, every policy gets the same jobs. Slowdown: how many times longer a job took than
alone on the fastest machine. Included scenarios: epvm (the paper on whose cost function Aries is based),
epvm-each, epvm-long, failures, late-news; and scaling (throughput per node and p99 of the production
core at 1 to 1,024 nodes). Policies: round-robin, least-loaded, e-pvm, mosix, e-mosix,
aries (the production core). Format of scenario files: docs/results/scenarios.md.`)
    .example('aries simulate --scenario epvm --policy round-robin aries --seeds 50')
    .runs(async () => (await import('./simulate.ts')).simulate)
}

function addJobs(program: AriesCommand): void {
  guarded(program, 'run', 'run a command or module once, on the node where it costs least')
    .argument(
      '<module>',
      'after `--`, any program; otherwise a file below one of `jobs.folders`, or with ./ or / a file on this machine',
    )
    .argument('[args...]', 'its arguments; options of `aries run` go before it')
    .passThroughOptions()
    .option('--node <id>', 'run the command after `--` on this node')
    .option('--cpu <cores>', 'number of cores that the job will use', numberOption(0.01, 1_024), 1)
    .option(
      '--memory <size>',
      'memory that the job will use, for example `2GiB`, or in mebibytes',
      quantityOption('MiB', 0, 16_777_216),
      0,
    )
    .option(
      '--priority <n>',
      'higher priorities leave the queue first when the cluster is full',
      numberOption(-1_000, 1_000, true),
      0,
    )
    .option('--restart', 'restart the job on another node when its node is lost or drained')
    .option('--detach', 'print the id of the job and do not wait for it')
    .option('--no-input', 'do not pass on standard input')
    .notes(`
Prints the output of the job, and exits with its code, or with 128 + its signal. Ctrl-C ends the job; a
second one detaches. The job outlives the terminal. Input from a pipe or a file is passed on.
See docs/reference/jobs.md.

A command after \`--\` runs in the current release. On a terminal it is a console, which ends with the
terminal. See docs/reference/runs.md.`)
    .example(
      'aries run -- npx knex seed:run',
      'aries run -- bash',
      'aries run --priority 5 primes.ts 1000000',
    )
    .runs(async () => (await import('./job-commands.ts')).run)
  addPlain(program, 'jobs')
  reading(program, 'logs', 'print what workers, tasks and commands logged, or the output of a job')
    .argument('[class/key|job]', 'a worker, as `aries ps` prints it, or the id of a job')
    .option('--class <name>', 'print what all workers of this class logged')
    .option('--task <name>', 'print what this task logged')
    .option('--command <name>', 'print the output of this command or scheduled command')
    .option('--follow', 'continue with new lines; for a job, until it ends')
    .option('--tail <n>', 'print only the last n lines', countOption(1_000_000))
    .notes(`
Each line has its time, node and request id. Without a name, prints everything. Nodes keep the latest
lines in memory until they restart, and also write them to their log.`)
    .example('aries logs counter/a --follow', 'aries logs 0f3a9c21d4 --follow --tail 20')
    .action(async (name, options) => {
      const asked = [name, options.class, options.task, options.command]
      if (asked.filter((each) => each !== undefined).length > 1) {
        throw new AriesError(
          'ARIES_E_USAGE',
          'give only one of these: a worker or job id, --class, --task, or --command',
        )
      }
      const isJob = name !== undefined && !name.includes('/')
      if (isJob) await (await import('./job-commands.ts')).logs(name, options)
      else {
        const id = name === undefined ? {} : { worker: formatWorkerId(parseWorkerId(name)) }
        await (await import('./worker-logs.ts')).workerLogs({ ...options, ...id })
      }
    })
  addPlain(program, 'jobkill')
}

function addVariables(program: AriesCommand): void {
  const env = program.command('env').description('set the variables and secrets of the project')
  const code = () => import('./deploy/env.ts')
  const changing = (name: string, description: string): AriesCommand =>
    guarded(env, name, description)
      .option(
        '--trial <duration>',
        'judge the change by real traffic for this long; 0: no trial (default: deploy.trialMs)',
        durationOption(TRIAL_MS_MAX),
      )
      .option('--force', FORCE_HELP)
      .addOption(FINISH_TIMEOUT)
  changing('set', 'set variables, and give them to the running code as a push would')
    .argument('<name...>', 'names of the variables')
    .notes(`
Asks for each value without showing it, or reads one value from the standard input. A change that fails
its trial is undone. For a leaked secret, use --force --trial 0. See docs/reference/variables.md.`)
    .example('aries env set STRIPE_KEY', 'aries env set SIGNING_KEY < key.pem')
    .runs(async () => (await code()).set)
  changing('unset', 'remove variables')
    .argument('<name...>', 'names of the variables')
    .example('aries env unset STRIPE_KEY')
    .runs(async () => (await code()).unset)
  changing('import', 'set the variables of a .env file, or of `heroku config -s`')
    .argument('<file>', 'the file, or - for the standard input')
    .example('aries env import .env.production', 'heroku config -s | aries env import -')
    .runs(async () => (await code()).importFile)
  guarded(env, 'list', 'show the names of the variables, but not their values')
    .example('aries env list')
    .runs(async () => (await code()).list)
}

/** Adds the `command` of an operation. */
function addPlain(program: AriesCommand, name: OperationName): void {
  const { http, command: plain }: Operation = OPERATIONS[name]
  const { name: word = name, summary, params = {}, notes, example } = plain!
  const added = (http.startsWith('GET') ? reading : guarded)(program, word, summary)
  const subject = subjectOf(http)
  if (subject) added.addArgument(subject)
  const inputs = Object.entries(params as Record<string, CommandParam>).map(
    ([key, [syntax, help, parse]]) => {
      const input = syntax.startsWith('-') ? new Option(syntax, help) : new Argument(syntax, help)
      if (input instanceof Option) added.addOption(input)
      else added.addArgument(input)
      return { key, input, parse }
    },
  )
  if (notes !== undefined) added.notes(notes)
  added.example(example).action(async (...args) => {
    const first = subject && args.shift()
    const given = typeof first === 'string' ? { id: first } : { ...first }
    for (const { key, input, parse } of inputs) {
      const value =
        input instanceof Option ? added.getOptionValue(input.attributeName()) : args.shift()
      given[key] = parse && value !== undefined ? parse(value) : value
    }
    const { runPlainCommand } = await import('./admin/client.ts')
    await runPlainCommand(name, given, added.opts<ReadOptions>())
  })
}

/** The argument for the worker, node or job that a path names. */
function subjectOf(http: string): Argument | undefined {
  if (http.includes('{class}/{key}')) return workerArgument()
  if (http.includes('/nodes/{id}')) return new Argument('<node>', 'id of the node')
  if (http.includes('/jobs/{id}'))
    return new Argument('<job>', 'id of the job, as `aries jobs` prints it')
  return undefined
}

function command(program: AriesCommand, name: string, description: string): AriesCommand {
  return program.command(name).description(description).allowExcessArguments(false)
}

function reading(program: AriesCommand, name: string, description: string): AriesCommand {
  return command(program, name, description)
    .addOption(
      new Option('--admin <host:port>', 'admin API of any front or node')
        .env('ARIES_ADMIN')
        .default(ADMIN_DEFAULT, 'from the configuration')
        .argParser(address),
    )
    .addOption(JSON_OPTION)
}

/** For a command that must not reach production by mistake: see `which-cluster.ts`. */
function guarded(program: AriesCommand, name: string, description: string): AriesCommand {
  return reading(program, name, description)
    .addOption(
      new Option('--dev', 'use the running `aries dev` of this project').conflicts('remote'),
    )
    .option('--remote', 'use the machines of this project, although its `aries dev` runs')
}

function workerArgument(): Argument {
  return new Argument('<class/key>', 'the worker, as `aries ps` prints it').argParser(workerIdIn)
}

function workerIdIn(text: string): WorkerId {
  try {
    return parseWorkerId(text)
  } catch (error) {
    throw new InvalidArgumentError(`${(error as Error).message}.`)
  }
}

function address(text: string): string {
  if (parseAddress(text) === undefined) {
    throw new InvalidArgumentError(`It must be host:port, as in ${ADMIN_DEFAULT}.`)
  }
  return text
}

function numberOption(min: number, max: number, isWhole = false): (text: string) => number {
  return (text) => {
    const n = text.trim() === '' ? Number.NaN : Number(text)
    if (n >= min && n <= max && (!isWhole || Number.isInteger(n))) return n
    const kind = isWhole ? 'whole number' : 'number'
    throw new InvalidArgumentError(`It must be a ${kind} from ${min} to ${max}.`)
  }
}

/** Also accepts a number without a unit, which may be a fraction. */
function quantityOption(unit: Unit, min: number, max: number): (text: string) => number {
  return (text) => {
    const n = readQuantity(text, unit) ?? (text.trim() === '' ? Number.NaN : Number(text))
    if (n >= min && n <= max && (unit !== 's' || Number.isInteger(n))) return n
    const [least, most] = [min, max].map((each) => formatQuantity(each, unit))
    throw new InvalidArgumentError(`It must be ${quantityForms(unit)}, from ${least} to ${most}.`)
  }
}

/** `60` could be meant as seconds, and would be next to no time. */
function durationOption(maxMs: number): (text: string) => number {
  return (text) => {
    if (/^[\d.]+$/.test(text.trim()) && Number(text) !== 0)
      throw new InvalidArgumentError(`It needs a unit, as in ${text.trim()}s.`)
    return Math.round(quantityOption('ms', 0, maxMs)(text))
  }
}

function countOption(max: number): (text: string) => number {
  return numberOption(1, max, true)
}

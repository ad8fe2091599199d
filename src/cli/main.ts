/** Entry point of the `aries` process. */
const SUPERVISE = '--supervise'
const args = process.argv.slice(2)

// Node opens its debugger at SIGUSR1, which scripts for other proxies send to rotate logs. The debugger asks for no key.
const nodeFlags = [...process.execArgv, process.env['NODE_OPTIONS']].join(' ')
const isFront = args[0] === 'front' || args[0] === 'proxy'
if (isFront && !/(?:^|\s)--inspect/.test(nodeFlags)) process.on('SIGUSR1', () => {})

// The output of these commands is a log, which they may share with other programs.
if (['front', 'node', 'proxy'].includes(args[0] ?? '')) {
  const { replacePipedStreams } = await import('../base/log-output.ts')
  replacePipedStreams()
}

// The keeper lives as long as the front, so it does not even load the parser of commands. Its child checks the arguments.
if (args[0] === 'front' && args.includes(SUPERVISE) && process.platform !== 'win32') {
  const { Keeper } = await import('../front/handover/keeper.ts')
  // Each front inherits the variables of the keeper, and must know which of them have come from the environment file.
  const { currentEnvironment } = await import('../config/environment.ts')
  // The front reports a file that is garbled.
  await currentEnvironment().catch(() => undefined)
  process.exitCode = await new Keeper(args.filter((arg) => arg !== SUPERVISE)).run()
} else {
  const { runCommand } = await import('./command-line.ts')
  process.exitCode = await runCommand(args)
}

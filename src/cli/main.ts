/** Entry point of the `aries` process. */
const SUPERVISE = '--supervise'
const args = process.argv.slice(2)

// The output of these commands is a log, which they may share with other programs.
if (['front', 'node', 'proxy'].includes(args[0] ?? '')) {
  const { replacePipedStreams } = await import('../base/log-output.ts')
  replacePipedStreams()
}

// The keeper lives as long as the front, so it does not even load the parser of commands. Its child checks the arguments.
if (args[0] === 'front' && args.includes(SUPERVISE) && process.platform !== 'win32') {
  const { Supervisor } = await import('../front/handover/supervisor.ts')
  const others = process.argv.slice(1).filter((arg) => arg !== SUPERVISE)
  process.exitCode = await new Supervisor([...process.execArgv, ...others]).run()
} else {
  const { runCommand } = await import('./command-line.ts')
  process.exitCode = await runCommand(args)
}

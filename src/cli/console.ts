/** Connects this terminal to a console. `node/jobs/console.ts` is the other end. */
import { spawnSync } from 'node:child_process'
import { PassThrough } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError, toAriesError } from '../base/errors.ts'
import { encodeOutput, OutputDecoder, STREAM } from '../node/commands/relay/job-output.ts'
import type { JobInfo } from '../wire/job.ts'
import { CONSOLE_BEAT_MS, CONSOLE_SILENCE_MS } from '../wire/runs.ts'
import type { AdminClient } from './admin/client.ts'
import { printOutput, printText, withRetries } from './job-output.ts'
import { remark } from './terminal/output.ts'

const POLL_MS = 50

/** Resolves with the job when it has ended. Its node ends it when this process does. */
export async function attachConsole(
  client: AdminClient,
  { id, node, hasTerminal }: JobInfo,
): Promise<JobInfo> {
  const { stdin, stdout } = process
  const frames = new PassThrough()
  const broken = Promise.withResolvers<never>()
  const sendKeys = (keys: Buffer): unknown => frames.write(encodeOutput(STREAM.out, keys))
  const sendWindow = (): unknown =>
    frames.write(encodeOutput(STREAM.err, Buffer.from(`${stdout.columns} ${stdout.rows}`)))
  let silentBeats = 0
  const beats = setInterval(() => {
    if (++silentBeats * CONSOLE_BEAT_MS > CONSOLE_SILENCE_MS)
      broken.reject(new Error('it is silent'))
    sendWindow()
  }, CONSOLE_BEAT_MS)
  if (hasTerminal) {
    stdin.setRawMode(true)
    // Node's raw mode still changes line ends, which programs with a full screen do not expect.
    spawnSync('stty', ['-opost'], { stdio: ['inherit', 'ignore', 'ignore'] })
  } else remark(`${node} lacks \`script\` of util-linux, so the command gets no terminal`)
  stdout.on('resize', sendWindow)
  stdin
    .on('data', sendKeys)
    .on('end', () => frames.end())
    .on('error', broken.reject)
  sendWindow()
  // Without input, the node closes the output.
  client.upload('jobInput', { id }, frames).catch(() => {})
  try {
    const shown = printOutput(client, id, new OutputDecoder(), 'whole', (frame) => {
      silentBeats = 0
      return printText(frame)
    })
    await Promise.race([shown, broken.promise])
  } catch (error) {
    const words = `the connection to the console on ${node} is lost, which ends the console: ${toAriesError(error).message}`
    throw new AriesError('ARIES_E_JOB_LOST', words)
  } finally {
    clearInterval(beats)
    stdout.off('resize', sendWindow)
    if (stdin.isRaw) stdin.setRawMode(false)
    stdin.destroy()
    frames.destroy()
  }
  for (;;) {
    const job = await withRetries(
      () => client.call('job', { id }),
      () => {},
    )
    if (job.state !== 'running') return job
    await sleep(POLL_MS)
  }
}

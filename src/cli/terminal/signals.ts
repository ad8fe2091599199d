import { isatty } from 'node:tty'
import { EXIT, outliveTerminal, remark } from './output.ts'

/** Signals within this time count as one. The shell, npm and a launcher may each forward the same Ctrl-C. */
const DUPLICATE_MS = 500

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export interface StopHandlers {
  /** First signal: stop in order. */
  onFirst(reason: string): void
  /** Second signal: stop immediately. */
  onSecond(): void
  /** SIGHUP without a terminal: read the files again. By default, it is ignored. */
  onReload?(): void
}

/** Returns a function that stops listening. SIGHUP stops only what runs in a terminal, which is closed then. */
export function onStopSignals(
  handlers: StopHandlers,
  signals: readonly (typeof SIGNALS)[number][] = SIGNALS,
): () => void {
  let firstMs: number | undefined
  const hasTerminal = [0, 1, 2].some((fd) => isatty(fd))
  const onSignal = (signal: NodeJS.Signals): void => {
    if (signal === 'SIGHUP' && !hasTerminal) {
      handlers.onReload?.()
      return
    }
    const now = performance.now()
    if (firstMs === undefined) {
      firstMs = now
      handlers.onFirst(signal)
      return
    }
    // The shell and the kernel each send a hang-up, and neither asks to give up the clean-up.
    if (signal !== 'SIGHUP' && now - firstMs > DUPLICATE_MS) handlers.onSecond()
  }
  const release = signals.includes('SIGHUP') ? outliveTerminal() : undefined
  for (const signal of signals) process.on(signal, onSignal)
  return () => {
    release?.()
    for (const signal of signals) process.off(signal, onSignal)
  }
}

/**
 * The first signal prints `text` and cancels the remaining steps, the second one exits. Resolves with the exit code.
 */
export async function runCancellable(
  text: string,
  work: (cancelSignal: AbortSignal) => Promise<number>,
): Promise<number> {
  const controller = new AbortController()
  const removeHandlers = onStopSignals({
    onFirst: () => {
      remark(text)
      controller.abort()
    },
    onSecond: () => process.exit(EXIT.failed),
  })
  try {
    const code = await work(controller.signal)
    return controller.signal.aborted ? EXIT.failed : code
  } finally {
    removeHandlers()
  }
}

/** Node warns in each thread that uses an experimental API. A user can do nothing about that. */
export function withoutWarnings<T>(use: () => T): T {
  const { emitWarning } = process
  process.emitWarning = () => {}
  try {
    return use()
  } finally {
    process.emitWarning = emitWarning
  }
}

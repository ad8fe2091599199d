import { spawnSync } from 'node:child_process'

/** Completes "the test of programs". Undefined: this machine can run it. */
export function whyNoPrograms(): string | undefined {
  if (process.getuid?.() !== 0) return 'needs root'
  return spawnSync('gunicorn', ['--version']).error ? 'needs `apt-get install gunicorn`' : undefined
}

import { spawnSync } from 'node:child_process'

/** Completes "the test of programs". Undefined: this machine can run it. */
export function whyNoPrograms(): string | undefined {
  if (process.getuid?.() !== 0) return 'needs root'
  const lacks = (program: string): boolean => spawnSync(program, ['--version']).error !== undefined
  return ['gunicorn', 'django-admin'].some(lacks)
    ? 'needs `apt-get install gunicorn python3-django`'
    : undefined
}

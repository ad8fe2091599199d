/** Lets a virtual environment of Python work in another folder than the one in which it was made. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

const SCRIPT_BYTES_MAX = 1024 ** 2
/** Installers name the interpreter in the first line, or in a second one if its path is long or has blanks. */
const HEAD =
  /^#!(?:\/bin\/sh\n'{3}exec' ["']?)?\/(?:.*\/)?(.+)\/bin\/((?:python|pypy)[\d.]*t?)(?:["']? "\$0" "\$@"\n' '{3})?\n/

export function isVenvProgram(file: string): boolean {
  const bin = dirname(file)
  return basename(bin) === 'bin' && existsSync(join(bin, '../pyvenv.cfg'))
}

/** A script such as `bin/gunicorn`, changed to run the interpreter beside it. Undefined: the file needs no change. */
export function relocatedScript(file: string): Buffer | undefined {
  if (!isVenvProgram(file) || statSync(file).size > SCRIPT_BYTES_MAX) return undefined
  const content = readFileSync(file)
  const [head = '', venv, python] = HEAD.exec(content.toString()) ?? []
  if (venv !== basename(join(file, '../..'))) return undefined
  // The shell runs the second line, and Python takes it for a text.
  const own = `#!/bin/sh\n'''exec' "$(dirname "$0")/${python}" "$0" "$@"\n' '''\n`
  return Buffer.concat([Buffer.from(own), content.subarray(Buffer.byteLength(head))])
}

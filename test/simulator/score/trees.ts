/** Lays out the sources that are compared. They are copies, so that one can go on editing during a run. */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ROOT } from '../../promises/releases.ts'
import type { Exceptions } from './exceptions.ts'

const PRODUCT = ['package.json', 'src']
const SIMULATOR = ['test/simulator', 'loadtest/balance']

export interface Trees {
  readonly checkout: string
  /** The product of the commit in today's simulator. With its own, a seed might draw another situation. */
  readonly release: string
  /** The commit with its own simulator, which tells what situations it had. */
  readonly original: string
}

export function layOutTrees(work: string, commit: string, { patches = [] }: Exceptions): Trees {
  const layOut = (name: string, old: string[], today: string[]): string => {
    const tree = join(work, name)
    mkdirSync(tree)
    if (old.length > 0) {
      execFileSync('git', ['archive', '--output', `${tree}.tar`, commit, ...old], { cwd: ROOT })
      execFileSync('tar', ['-xf', `${tree}.tar`, '-C', tree])
    }
    for (const part of today) cpSync(join(ROOT, part), join(tree, part), { recursive: true })
    return tree
  }
  symlinkSync(join(ROOT, 'node_modules'), join(work, 'node_modules'))
  const release = layOut('release', PRODUCT, SIMULATOR)
  for (const [file, text, replacement] of patches) {
    const parts = readFileSync(join(release, file), 'utf8').split(text)
    if (parts.length === 1) {
      throw new Error(`${file} has no "${text}"; correct test/simulator/score/exceptions.ts`)
    }
    writeFileSync(join(release, file), parts.join(replacement))
  }
  return {
    release,
    checkout: layOut('checkout', [], [...PRODUCT, ...SIMULATOR]),
    original: layOut('original', [...PRODUCT, ...SIMULATOR], []),
  }
}

/** Finds the situations that both sides can run, and names the others. */
import type { Gap } from './pairs.ts'
import type { Side } from './side.ts'
import { type Area, type Listed, titleOf } from './situation.ts'
import type { Trees } from './trees.ts'

export interface Choice {
  readonly situations: Listed[]
  readonly gaps: Gap[]
}

const LOAD_FAILURES: Record<keyof Trees, string> = {
  checkout: 'the checkout does not load',
  release: "today's simulator does not load with the release",
  original: 'the release does not list its own situations',
}

/** With `texts`, it takes only the situations whose titles contain one of them. */
export async function choose(
  sides: Record<keyof Trees, Pick<Side, 'list'>>,
  areas: readonly Area[],
  texts: readonly string[],
): Promise<Choice> {
  const situations: Listed[] = []
  const gaps: Gap[] = []
  const isWanted = (situation: Listed): boolean =>
    texts.length === 0 || texts.some((text) => titleOf(situation).includes(text))
  for (const area of areas) {
    const list = (side: keyof Trees): Promise<Listed[] | undefined> =>
      sides[side].list(area).then(
        (all) => all.filter(isWanted),
        ({ message }: Error) => {
          const kind = side === 'checkout' ? 'fails' : 'not compared'
          gaps.push({ kind, title: area, text: `${LOAD_FAILURES[side]}: ${message}` })
          return undefined
        },
      )
    const today = await list('checkout')
    if (!today) continue
    for (const old of (await list('original')) ?? []) {
      if (today.some(({ name }) => name === old.name)) continue
      gaps.push({ kind: 'not compared', title: titleOf(old), text: 'only the release has it' })
    }
    if (today.length > 0 && (await list('release'))) situations.push(...today)
  }
  return { situations, gaps }
}

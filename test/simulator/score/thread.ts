/** Lists and runs the situations of one tree. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parentPort, workerData } from 'node:worker_threads'
import type { Area, Listed, Scores, Situation } from './situation.ts'

export type Question =
  { readonly area: Area } | { readonly area: Area; readonly name: string; readonly seed: number }
export type Reply = { readonly value: Listed[] | Scores } | { readonly error: string }

const tree = workerData as string
const fileOf = (area: Area): string => `test/simulator/score/areas/${area}.ts`
const has = (file: string): boolean => existsSync(join(tree, file))
const load = async <T>(file: string, name: string): Promise<T> =>
  (await import(pathToFileURL(join(tree, file)).href))[name]
const situationsOf = (area: Area): Promise<Situation[]> => load(fileOf(area), 'situations')

async function list(area: Area): Promise<Listed[]> {
  const situations = has(fileOf(area)) ? await situationsOf(area) : []
  return situations.map(({ name, seedsFactor = 1 }) => ({ area, name, seedsFactor }))
}

async function run(area: Area, name: string, seed: number): Promise<Scores> {
  const situation = (await situationsOf(area)).find((each) => each.name === name)
  if (!situation) throw new Error('there is no such situation')
  return situation.run(seed)
}

async function answer(question: Question): Promise<Reply> {
  const { area } = question
  try {
    return {
      value: await ('seed' in question ? run(area, question.name, question.seed) : list(area)),
    }
  } catch (error) {
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
    return { error: text.replaceAll(`${pathToFileURL(tree).href}/`, '').replaceAll(`${tree}/`, '') }
  }
}

parentPort!.on('message', async (question: Question) => {
  parentPort!.postMessage(await answer(question))
})

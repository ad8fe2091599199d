/** Plays the steps of one case, with workers of its own. */
import { execFile } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '../../helpers/load.ts'
import { until } from '../../helpers/until.ts'
import type { Finding, Outcome } from '../search.ts'
import type { Case, Step } from './cases.ts'
import { ListClient } from './list-client.ts'
import { PRELOAD, type Rig, SLEEP_MS } from './rig.ts'

const GOING_BACK_MS = 60_000

export class Play {
  readonly #rig: Rig
  readonly #id: string
  readonly #client: Client
  #lists: readonly ListClient[] = []
  readonly #findings: Finding[] = []
  readonly #counts: Record<string, number> = {}
  #savedMs: number | undefined
  #checkpoint: { atMs: number; folder: string; isWhole: boolean } | undefined

  constructor(rig: Rig, id: string) {
    this.#rig = rig
    this.#id = id
    this.#client = new Client(rig.cluster.url)
  }

  async run(
    { workers, steps }: Case,
    signal: AbortSignal,
  ): Promise<Outcome & { isStuck: boolean }> {
    const { cluster } = this.#rig
    const deps = { url: cluster.url, client: this.#client, found: this.#found }
    this.#lists = workers.map(
      (name, i) => new ListClient(deps, name.replace('/', `/${this.#id}-${i}-`)),
    )
    let isStuck = false
    try {
      for (const step of steps) {
        if (!signal.aborted && this.#findings.length === 0) await this.#step(step)
      }
      await this.#each((list) => list.check())
      await this.#each((list) => list.repeat())
      await this.#each((list) => list.check())
    } catch (error) {
      const { message, cause } = error as Error
      this.#found(message, `${(cause as Error | undefined)?.message ?? ''}\n${cluster.logs(8)}`)
      isStuck = true
    }
    await this.#each((list) => list.close())
    await this.#each(({ name }) => cluster.post(`/api/workers/${name}/delete`).catch(() => {}))
    await this.#client.close()
    const [first = '', ...more] = this.#rig.troubles()
    if (first)
      this.#found(
        /"msg":"(.*?)"/.exec(first)?.[1] ?? 'a process failed',
        [first, ...more].join('\n'),
      )
    return { findings: this.#findings, counts: this.#counts, isStuck }
  }

  readonly #found = (what: string, detail: string): void => {
    this.#findings.push({ kind: what.replaceAll(/\d+/g, 'N'), text: `${what}: ${detail}` })
  }

  #each<T>(work: (list: ListClient, i: number) => Promise<T>): Promise<T[]> {
    return Promise.all(this.#lists.map(work))
  }

  async #withFates({ act, fates = [] }: Step, work: () => Promise<unknown>): Promise<void> {
    // A message that seems to have crashed two hosts ends its session.
    if (fates.filter((fate) => fate.startsWith('kill')).length > 1) this.#excuseCloses()
    for (const name of [`step: ${act}`, ...(await this.#rig.withFates(fates, work))]) {
      this.#counts[name] = (this.#counts[name] ?? 0) + 1
    }
  }

  #excuseCloses(): void {
    for (const list of this.#lists) list.mayClose = true
  }

  async #step(step: Step): Promise<void> {
    const { act, moves } = step
    const move = () => this.#each((list) => this.#move(list))
    if (act === 'save' || act === 'checkpoint') return this.#save(step)
    if (act === 'restore') return this.#restore(step)
    if (act === 'recover') return this.#recover(step)
    if (act === 'read') return this.#withFates(step, () => this.#each((list) => list.check()))
    if (act === 'sleep') return this.#withFates(step, () => this.#sleep())
    if (act === 'move' || moves) await this.#rig.whole()
    if (act === 'move') return this.#withFates(step, move)
    let numbers: number[][] = []
    await this.#withFates(step, async () => {
      ;[numbers] = await Promise.all([this.#each((list) => list.write(step)), moves && move()])
    })
    await this.#each((list, i) => list.settle(numbers[i]!))
  }

  /** It may fail: the worker has to be right wherever it is. */
  async #move({ name }: ListClient): Promise<void> {
    const { cluster } = this.#rig
    const { node } = (await cluster.get(`/api/workers/${name}`).catch(() => ({}))) as {
      node?: string
    }
    const { status } = await cluster.post(`/api/workers/${name}/move`, {
      to: node === 'n1' ? 'n2' : 'n1',
    })
    if (status === 200) this.#counts['moved'] = (this.#counts['moved'] ?? 0) + 1
  }

  async #sleep(): Promise<void> {
    const names = this.#lists.map(({ name }) => name).filter((name) => !name.includes('standby'))
    await sleep(SLEEP_MS)
    await until('workers fall asleep', async () => {
      const workers = await this.#rig.cluster.get('/api/workers')
      return workers.every((one) => one.asleep || !names.includes(`${one.class}/${one.key}`))
    })
  }

  async #save({ act, changesMax }: Step): Promise<void> {
    await this.#rig.whole()
    await this.#each((list) => list.mark())
    const atMs = performance.now()
    if (act === 'save') {
      this.#savedMs = atMs
      return this.#rig.copyStore('save')
    }
    const ONCE_BACKUP = mkdtempSync(join(this.#rig.dir, 'backup-'))
    const folder = join(ONCE_BACKUP, 'all')
    const env = changesMax
      ? { NODE_OPTIONS: PRELOAD, ONCE_BACKUP, ONCE_CHANGES: `${changesMax}` }
      : {}
    const isWhole = (await this.#aries(['checkpoint', '--all', '--output', folder], env)) === null
    this.#checkpoint = { atMs, folder, isWhole }
  }

  async #restore(step: Step): Promise<void> {
    if (this.#savedMs === undefined) await this.#save({ act: 'save' })
    const marks = await this.#each((list) => list.mark())
    this.#excuseCloses()
    await this.#rig.copyStore('restore')
    await this.#withFates(step, () => this.#wentBack('restore', marks, this.#savedMs!))
  }

  async #recover(step: Step): Promise<void> {
    if (this.#checkpoint === undefined) await this.#save({ act: 'checkpoint' })
    const { atMs, folder, isWhole } = this.#checkpoint!
    const marks = await this.#each((list) => list.mark())
    this.#excuseCloses()
    let error: Error | null = null
    const recover = async (): Promise<boolean> => {
      error = await this.#aries(['recover', folder, '--replace'])
      return error === null
    }
    await this.#withFates(isWhole ? step : { ...step, fates: [] }, recover)
    // A backup that was cut off is refused as a whole, or it has every worker.
    if (error && !isWhole) return this.#step({ act: 'read' })
    if (error)
      await until(
        '`aries recover` succeeds',
        async () => (await recover()) || Promise.reject(error),
      )
    await this.#wentBack('recover', marks, atMs)
  }

  /** Waits until the marks are gone, and sends what was lost again. */
  async #wentBack(act: string, marks: readonly number[], savedMs: number): Promise<void> {
    await this.#each(async (list, i) => {
      const isBack = async (): Promise<boolean> => !(await list.list()).includes(marks[i]!)
      // Nodes notice a restore by themselves, a moment later.
      if (act === 'restore') await until('workers go back after a restore', isBack, GOING_BACK_MS)
      else if (!(await isBack())) return this.#found('`aries recover` left a worker out', list.name)
      list.wentBack(savedMs)
      await list.check()
      await list.repeat()
    })
  }

  #aries(args: readonly string[], env = {}): Promise<Error | null> {
    const { checkout, cluster } = this.#rig
    const all = [join(checkout, 'src/cli/bin.js'), ...args, '--admin', cluster.adminAddress]
    return new Promise((resolve) => execFile(process.execPath, all, { env }, resolve))
  }
}

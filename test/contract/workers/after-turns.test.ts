/** Work that continues after its turn. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { Worker } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

let release: () => void
let later: Promise<unknown>
let kept: WeakRef<object>

class Jobs extends Worker<{ done: string; more: string }> {
  override fetch(request: Request): Response {
    const self = this.workers.get<Jobs>('jobs', this.key)
    const released = new Promise<void>((resolve) => {
      release = resolve
    })
    const name = new URL(request.url).pathname
    later = released.then(() => self.call.done(name))
    return new Response(null, { status: 202 })
  }

  late(): void {
    later = new Promise<void>((resolve) => {
      release = resolve
    }).then(() => void this.state.set('done', 'late'))
  }

  /** Lets an earlier turn go on while this one runs, and reports what became of it. */
  async meanwhile(): Promise<string> {
    this.state.set('done', 'meanwhile')
    release()
    const fate = await later.then(String, (error: Error) => error.message)
    await new Promise((resolve) => setImmediate(resolve))
    this.state.set('more', 'after an await')
    return fate
  }

  lateAlarm(): void {
    later = new Promise<void>((resolve) => {
      release = resolve
    }).then(() => this.setAlarm(null))
  }

  lateDelete(): void {
    later = new Promise<void>((resolve) => {
      release = resolve
    }).then(() => void this.state.delete('done'))
  }

  done(name: string): void {
    this.state.set('done', name)
  }

  saved(): string | undefined {
    return this.state.get('done')
  }
}

t.test('work behind an answer saves its result where the worker is then', async (t) => {
  const jobs = new TestWorkers({ jobs: Jobs }).get('jobs', 'a')
  await jobs.fetch('/report')
  await jobs.move()
  release()
  await later
  t.equal(await jobs.call.saved(), '/report')
})

t.test('a state change after its turn fails, and the error names the way to do it', async (t) => {
  const jobs = new TestWorkers({ jobs: Jobs }).get('jobs', 'a')
  for (const move of [false, true]) {
    await jobs.call.late()
    if (move) await jobs.move()
    release()
    await t.rejects(later, /by a turn that has ended: .* call a method/)
  }
})

t.test('a late change does not become part of the turn that runs meanwhile', async (t) => {
  const jobs = new TestWorkers({ jobs: Jobs }).get('jobs', 'a')
  for (const late of ['late', 'lateDelete', 'lateAlarm'] as const) {
    await jobs.call[late]()
    t.match(await jobs.call.meanwhile(), /by a turn that has ended/, late)
    t.equal(await jobs.call.saved(), 'meanwhile')
  }
})

/** Its methods have names that `Worker` uses too. */
class Shelf extends Worker<{ books: string[] }> {
  override fetch(): Response {
    return Response.json(this.state.get('books') ?? [])
  }

  add(book: string): void {
    this.state.set('books', [...(this.state.get('books') ?? []), book])
  }

  override delete(book: string): boolean {
    const books = this.state.get('books') ?? []
    this.state.set(
      'books',
      books.filter((each) => each !== book),
    )
    return books.includes(book)
  }
}

t.test('a class can have a method `delete` of its own', async (t) => {
  const workers = new TestWorkers({ shelf: Shelf, jobs: Jobs })
  const shelf = workers.get('shelf', 'a')
  await shelf.call.add('Emma')
  await shelf.call.add('Persuasion')
  const deleted: boolean = await shelf.call.delete('Emma')
  t.equal(deleted, true)
  t.same(await (await shelf.fetch('/')).json(), ['Persuasion'])

  const jobs = workers.get('jobs', 'a')
  await jobs.call.done('something')
  for (const name of ['delete', 'waitUntil'] as const) {
    // @ts-expect-error: the inherited methods are not for callers.
    await t.rejects(jobs.call[name](), { code: 'ARIES_E_CALL_UNKNOWN' }, name)
  }
  t.equal(await jobs.call.saved(), 'something')
})

t.test('a timer does not keep the request that began it', async (t) => {
  const nothing = (): void => undefined
  class Timer extends Worker {
    override fetch(request: Request): Response {
      kept = new WeakRef(request)
      setTimeout(nothing, 600_000).unref()
      return new Response()
    }
  }
  await new TestWorkers({ timer: Timer }).get('timer', 'a').fetch('/')
  // A reference that was looked at holds until the end of the macrotask.
  for (let i = 0; i < 10 && kept.deref() !== undefined; i++) {
    await new Promise((resolve) => setImmediate(resolve))
    collect()
  }
  t.equal(kept.deref(), undefined)
})

/** Fills the disk with temporary files by a large database, and prints what its worker sees. */
import { chmodSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { TestWorkers } from '../../../../src/host/testing/index.ts'
import { SectionSpool } from '../../../../src/store/checkpoint.ts'
import { Worker } from '../../../../src/worker/index.ts'

class Filler extends Worker {
  static override readonly schema = ['CREATE TABLE t(a)', 'INSERT INTO t VALUES (1)']

  fill(bytes: number): void {
    this.sql`INSERT INTO t VALUES (zeroblob(${bytes}))`
  }

  count(): unknown {
    return this.sql`SELECT count(*) n FROM t`
  }

  override fetch(): Response {
    return new Response()
  }
}

const workers = new TestWorkers({ filler: Filler })
const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'no error',
    ({ code }: { code?: string }) => code ?? 'no code',
  )

const first = await codeOf(workers.get('filler', 'a').call.fill(4_000_000))
const next = await workers.get('filler', 'a').call.count()
try {
  writeFileSync(join(tmpdir(), 'rest'), Buffer.alloc(4_000_000))
} catch {
  // The disk is full now.
}
let checkpoint = ''
try {
  new SectionSpool().set('a', Buffer.alloc(4_000_000))
} catch (error) {
  checkpoint = (error as Error).message.replace(tmpdir(), 'the folder')
}
chmodSync(tmpdir(), 0o500)
const small = await codeOf(workers.get('filler', 'b').call.count())
const larger = await codeOf(workers.get('filler', 'b').call.fill(200_000))
process.stdout.write(JSON.stringify({ first, next, checkpoint, small, larger }))
process.exit()

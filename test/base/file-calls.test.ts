import { writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import t from 'tap'
import { inFolder, shareFileCallsAmong } from '../../src/base/file-calls.ts'
import { isOnLocalDisk } from '../../src/base/local-disks.ts'
import { FolderListings } from '../../src/front/files/folder-listing.ts'

// A shard among so many has one turn for each folder.
shareFileCallsAmong(16)

/** The most calls that have run at once. */
async function mostAtOnce(folder: string): Promise<number> {
  let [running, most] = [0, 0]
  const work = async (): Promise<void> => {
    most = Math.max(most, ++running)
    await turn()
    running--
  }
  await Promise.all(Array.from({ length: 100 }, () => inFolder(folder, work)))
  return most
}

t.test(
  'the limit does not slow down a local disk that responds',
  { skip: !(await isOnLocalDisk(tmpdir())) && 'needs a local disk of Linux' },
  async (t) => {
    t.equal(await mostAtOnce(tmpdir()), 99)
    t.equal(await mostAtOnce('/no/local/disk'), 1)
  },
)

t.test('a folder that does not respond keeps its calls waiting, and no others', async (t) => {
  const stall = Promise.withResolvers<void>()
  let begun = 0
  const work = (): Promise<void> => {
    begun++
    return stall.promise
  }
  const calls = Array.from({ length: 100 }, () => inFolder(tmpdir(), work))
  await mostAtOnce(import.meta.dirname)
  t.equal(begun, 1)
  stall.resolve()
  await Promise.all(calls)
})

t.test('a listing lets other calls to its folder pass', async (t) => {
  const folder = t.testdir()
  for (let i = 0; i < 100; i++) writeFileSync(join(folder, `${i}.txt`), '')
  const ends = [
    new FolderListings().list(folder, { root: folder }, '/share').then(() => 'listing'),
    inFolder('/share', async () => 'other'),
  ]
  t.equal(await Promise.race(ends), 'other')
  await Promise.all(ends)
})

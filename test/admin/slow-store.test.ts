import t from 'tap'
import { notesOf } from '../../src/admin/text.ts'

const oldSnapshot = { holder: 'the replication slot copy', transactions: 9_000 }

function warningsOf(...members: object[]): string[] {
  const statuses = members.map((member, i) => ({ id: `n${i}`, notes: [], ...member }))
  return notesOf({ notes: [] }, statuses)
}

t.test('the store counts as slow only if it is slow for all nodes that write', async (t) => {
  t.strictSame(warningsOf({}, { oldSnapshot }), [])
  t.strictSame(warningsOf({ commitMs: 500 }, { commitMs: 2, oldSnapshot }), [])
  t.strictSame(warningsOf({ commitMs: 30 }), [])
  t.match(warningsOf({ commitMs: 500 }, { commitMs: 120 }, {}), [/120 ms or more; check its disk/])
  t.match(warningsOf({ commitMs: 30 }, { oldSnapshot }), [
    /slot copy has held a snapshot for 9,?000 transactions/,
  ])
})

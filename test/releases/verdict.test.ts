import t from 'tap'
import { complaintOf, type Traffic } from '../../src/releases/command/verdict.ts'

const route = (requests: number, errors = 0, slow = 0, name = '/app'): Traffic => ({
  routes: { [name]: { requests, errors, slow } },
  targets: {},
})
const judge = (before: Traffic, during: Traffic, ...peers: Traffic[]) =>
  complaintOf({ before, during, peers })

t.test('a front that does clearly worse is named', async (t) => {
  t.match(judge(route(100), route(20, 20)), '20 of 20 requests to /app failed')
  t.match(judge(route(100), route(100, 20), route(100)), 'failed')
  t.match(judge(route(100, 40), route(100, 100)), 'failed', 'also if much has failed before')
  t.match(judge(route(100), route(100, 0, 50)), 'took over a second')
  t.match(judge(route(100), route(20, 20, 0, '/new')), '/new failed')
  const targets = { 'http://typo': { requests: 5, errors: 5, slow: 0 } }
  t.match(judge(route(100), { ...route(100), targets }), 'new upstream http://typo')
})

t.test('trouble that is not new, or not its own, does not count', async (t) => {
  t.equal(judge(route(100), route(4, 4)), undefined, 'too few requests')
  t.equal(judge(route(100), route(1_000, 20)), undefined, 'a small share')
  t.equal(
    judge(route(100, 100), route(100, 100), route(100)),
    undefined,
    'it has always failed here',
  )
  t.equal(
    judge(route(100), route(100, 100), route(100, 100)),
    undefined,
    'the backend has failed for all',
  )
  t.equal(judge(route(100), route(100, 0, 100, '/new')), undefined, 'a new route is slow')
})

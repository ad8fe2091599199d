import t from 'tap'
import { explore } from '../explore.ts'
import { search } from './search.ts'

/** Together they use every target, login and listener, and both transports. */
const SEEDS = [35, 188]

const skip = process.platform !== 'linux' && 'only Linux has more than one address on loopback'

t.test(
  "nobody gets what is another's, and no request passes a closed lock",
  { skip },
  async (t) => {
    const { found, counts } = await explore(search, { cases: SEEDS, shrinks: false })
    t.same(
      found.map(({ kind, seed, text }) => `${kind} (seed ${seed})\n${text}`),
      [],
      'to shrink a finding: npm run search -- others --seed S',
    )
    const logins = ['basic', 'jwt', 'forward', 'certificate'].map((name) => `login: ${name}`)
    const tried = [
      ...['upstreams', 'cache', 'task', 'worker', 'files', 'redirect'].map(
        (name) => `target: ${name}`,
      ),
      ...['plain', 'tls', 'mtls', 'tcp'].map((name) => `listener: ${name}`),
      ...['direct', 'balancer', 'proxy'].map((name) => `via: ${name}`),
      ...logins,
      'HTTP/1.1',
      'HTTP/2',
    ]
    const wanted = [
      ...tried.map((name) => `served, ${name}`),
      ...logins.map((name) => `refused, ${name}`),
    ]
    t.same(
      wanted.filter((name) => !counts[name]),
      [],
      'the seeds try each of them',
    )
  },
)

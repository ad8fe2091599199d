/** The commands of the guides work, and print what the guides show. */
import t from 'tap'
import { GUIDES_ROOT } from './pages.ts'
import { Reader } from './reader.ts'

/** Each guide goes on in the folder that the first one has made. */
const TOURS = {
  'a load balancer': [
    'quick-start',
    'load-balancing',
    'tls-and-authentication',
    'observability',
    'troubleshooting',
  ],
  'a project': ['workers', 'concepts', 'storage', 'production'],
}

for (const [name, guides] of Object.entries(TOURS)) {
  t.test(name, async (t) => {
    const reader = await Reader.start(t)
    for (const guide of guides)
      await t.test(guide, (t) => reader.follow(t, `${GUIDES_ROOT}/docs/guides/${guide}.md`))
  })
}

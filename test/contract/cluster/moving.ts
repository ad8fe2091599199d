import type { MoveReport } from '../../helpers/admin.ts'
import type { TestCluster } from '../../helpers/cluster.ts'

/** What the cluster answers while the balance moves the worker, or the target is late for a probe. */
const MEANWHILE = /is already moving to n|node n\d is suspect/

interface Moved {
  readonly to: string
  readonly status: number
  readonly body: unknown
}

/** Moves a worker to the other one of two nodes, as an operator does. */
export async function moveToOther(cluster: TestCluster, worker: string): Promise<Moved> {
  for (;;) {
    const { node } = (await cluster.get(`/api/workers/${worker}`)) as { node: string }
    const to = node === 'n1' ? 'n2' : 'n1'
    const answer = await cluster.post(`/api/workers/${worker}/move`, { to })
    const wasThere = (answer.body as Partial<MoveReport>).from === to
    if (!wasThere && !MEANWHILE.test(JSON.stringify(answer.body))) return { to, ...answer }
  }
}

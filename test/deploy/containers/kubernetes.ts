/** The section "Kubernetes" of the guide. `main.ts` runs this file in the sandbox. */
import type { Pod } from 'kubernetes-types/core/v1.js'
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { Clients } from './clients.ts'
import { buildProject, startDocker } from './docker.ts'
import { addRoute, edit, ofGuide, PATIENCE_MS, RELEASES, shell, untilSucceeds } from './guide.ts'
import { loadImage, startKubernetes } from './kubernetes-machine.ts'
import { step } from './step.ts'

const CONFIG = 'kubernetes/aries.yaml'

let clients: Clients | undefined
// Here, Docker only builds images.
await startDocker(t, process.argv[2]!, '--bridge=none', '--iptables=false')
await shell(
  ofGuide('cp -r node_modules/aries/config/deploy/containers'),
  ofGuide('cp -r node_modules/aries/config/deploy/kubernetes'),
)
const password = await startKubernetes(t)
t.teardown(async () => {
  await clients?.stop()
  const logs = 'grep -rh \'"level":"[wef]\' /var/log/pods | sort | tail -n 100'
  if (!t.passing())
    t.comment(await shell('kubectl get pods', 'kubectl get events | tail -n 30', logs))
})
for (const [tag, change] of Object.entries({ first: '', ...RELEASES })) {
  await shell(change)
  await buildProject(tag)
}
await loadImage('aries-project')

async function pods() {
  const { items } = JSON.parse(await shell('kubectl get pods --output json')) as { items: Pod[] }
  return items.map(({ metadata, spec, status }) => ({
    name: metadata!.name!,
    tag: spec!.containers[0]!.image!.split(':')[1],
    isReady: !metadata!.deletionTimestamp && status!.containerStatuses?.[0]?.ready === true,
    restarts: status!.containerStatuses?.[0]?.restartCount ?? 0,
  }))
}

async function untilPods(
  what: string,
  holds: (all: Awaited<ReturnType<typeof pods>>) => boolean,
): Promise<void> {
  // The watch saves the CPU time of many calls of kubectl. It ends after two seconds.
  const check = async (): Promise<boolean> => {
    if (holds(await pods())) return true
    await shell('kubectl get pods --watch-only --request-timeout 2s')
    return false
  }
  await until(what, check, PATIENCE_MS)
}

const untilReady = (count: number, tag: string): Promise<void> =>
  untilPods(
    `${count} pods are ready with the image ${tag}`,
    (all) => all.length === count && all.every((pod) => pod.isReady && pod.tag === tag),
  )

async function apply(tag: string): Promise<void> {
  edit('kubernetes/kustomization.yaml', /newTag: \w+/, `newTag: ${tag}`)
  await shell(ofGuide('kubectl apply --kustomize'))
}

await step('the manifests fit two cores', async (t) => {
  addRoute(CONFIG, '{ path: /hello, task: ../tasks/hello.ts }')
  await shell(ofGuide('kubectl create secret').replace('…', password))
  await apply('first')
  await untilReady(5, 'first')
  const address = await shell("kubectl get service aries --output 'jsonpath={.spec.clusterIP}'")
  clients = new Clients(`http://${address}`)
  await clients.start()
  t.match(await shell(ofGuide('kubectl exec aries-node-0')), 'aries-node-2')
  await clients.check(t)
})

await step('nodes and fronts come and go', async (t) => {
  const scale = (nodes: number, fronts: number): Promise<string> =>
    shell(
      ofGuide('kubectl scale statefulset').replace(/\d+$/, `${nodes}`),
      ofGuide('kubectl scale deployment').replace(/\d+$/, `${fronts}`),
    )
  await scale(4, 3)
  await untilReady(7, 'first')
  await scale(3, 2)
  await untilReady(5, 'first')
  await clients!.check(t)
})

await step('a good image replaces all pods', async (t) => {
  await apply('good')
  await untilReady(5, 'good')
  t.match(await clients!.get('/hello'), 'hello again')
  await clients!.check(t)
})

await step('an image that does not load stops at the first node', async (t) => {
  addRoute(CONFIG, '{ path: /cart/:key, worker: ../workers/cart.ts }')
  await apply('bad')
  await untilSucceeds("kubectl logs aries-node-2 | grep -q 'fails /readyz?code'")
  await clients!.check(t)
  t.match(
    (await pods()).filter(({ name }) => name.startsWith('aries-node')),
    [{ tag: 'good' }, { tag: 'good' }, { tag: 'bad', isReady: false }],
  )
})

await step('an old pod restarts, although the release has a new route', async (t) => {
  await shell("kubectl exec aries-node-0 -- sh -c 'kill 1'")
  await untilPods('aries-node-0 is back', (all) =>
    all.some(({ name, restarts, isReady }) => name === 'aries-node-0' && restarts === 1 && isReady),
  )
  await clients!.check(t)
})

await step('the rollout is undone', async (t) => {
  await shell(ofGuide('kubectl rollout undo'), ofGuide('kubectl delete pod'))
  await untilReady(5, 'good')
  await clients!.check(t)
})

await step('deleted pods come back', async (t) => {
  const front = (await pods()).find(({ name }) => name.startsWith('aries-front'))!
  await shell(`kubectl delete pod aries-node-1 ${front.name}`)
  await untilReady(5, 'good')
  await clients!.check(t)
})

/** A Kubernetes of one machine in the sandbox, and a Service `postgres` that leads to a server outside the pods. */
import { randomUUID } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Test } from 'tap'
import { administer, startPostgres } from '../../helpers/postgres.ts'
import { buildStandIn } from './docker.ts'
import { shell, untilSucceeds } from './guide.ts'
import { networkPlugins } from './programs.ts'
import { startServer } from './sandbox.ts'

const MACHINE = '10.88.0.1'
const PODS = '10.88.0.0/24'
const SERVICES = '10.89.0.0/24'
const ETCD = 'http://127.0.0.1:2379'
const CONTAINERD = '/run/pods/containerd.sock'

/** Returns the path of the file. */
function write(name: string, content: string | object): string {
  writeFileSync(name, typeof content === 'string' ? content : JSON.stringify(content))
  return resolve(name)
}

const flags = (values: Readonly<Record<string, unknown>>): string[] =>
  Object.entries(values).map(([name, value]) => `--${name}=${value}`)

/** Copies an image of Docker to the machine. */
export async function loadImage(name: string): Promise<void> {
  await shell(
    `docker save ${name} | ctr --address ${CONTAINERD} --namespace k8s.io images import -`,
  )
}

/** Needs a running Docker. Resolves with the password of PostgreSQL when `kubectl` can start pods. */
export async function startKubernetes(t: Test): Promise<string> {
  await shell(
    'ip link add pods address 02:00:00:00:00:01 type bridge',
    `ip address add ${MACHINE}/24 dev pods`,
    'ip link set pods up',
    `ip route add ${SERVICES} dev pods`,
    'echo 1 > /proc/sys/net/ipv4/ip_forward',
  )
  const [kubeconfig] = await Promise.all([startApi(t), startContainerd(t)])
  const leader = { kubeconfig, 'leader-elect': false, 'secure-port': 0 }
  const plugins = '/var/lib/kubelet/volume-plugins'
  startServer(
    t,
    'kube-controller-manager',
    ...flags({ ...leader, 'flex-volume-plugin-dir': plugins }),
  )
  startServer(t, 'kube-scheduler', ...flags(leader))
  const proxy = { 'cluster-cidr': PODS, 'conntrack-max-per-core': 0, 'oom-score-adj': 0 }
  startServer(t, 'kube-proxy', ...flags({ kubeconfig, ...proxy }))
  const zones = `cluster.local {\nkubernetes {\nkubeconfig ${kubeconfig}\n}\n}\n. {\ntemplate ANY ANY {\nrcode NXDOMAIN\n}\n}\n`
  startServer(t, 'coredns', '-conf', write('Corefile', zones))
  const config = write('kubelet.json', {
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
    containerRuntimeEndpoint: `unix://${CONTAINERD}`,
    authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
    authorization: { mode: 'AlwaysAllow' },
    clusterDNS: [MACHINE],
    clusterDomain: 'cluster.local',
    volumePluginDir: plugins,
    // As on a laptop of two cores, where Kubernetes itself requests most of a core.
    kubeReserved: { cpu: `${Math.max(0, Number(await shell('nproc --all')) * 1_000 - 1_050)}m` },
    // The rest makes the kubelet accept the machine as it is.
    failCgroupV1: false,
    failSwapOn: false,
    protectKernelDefaults: true,
    oomScoreAdj: 0,
    maxOpenFiles: Number(await shell('ulimit -Hn')),
    evictionHard: { 'memory.available': '0%' },
    imageGCHighThresholdPercent: 100,
    localStorageCapacityIsolation: false,
  })
  startServer(t, 'kubelet', ...flags({ kubeconfig, config, 'node-ip': MACHINE }))
  const password = await startStore(t)
  await untilSucceeds('kubectl wait --for condition=Ready node/sandbox')
  await untilSucceeds('kubectl get serviceaccount default')
  return password
}

/** Resolves with the path of the configuration of its clients. */
async function startApi(t: Test): Promise<string> {
  const [key, certificate, token] = [resolve('api.key'), resolve('api.pem'), randomUUID()]
  await shell(
    `openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:${MACHINE} -keyout ${key} -out ${certificate}`,
  )
  startServer(t, 'etcd', ...flags({ 'data-dir': '/run/etcd' }))
  const options = {
    'etcd-servers': ETCD,
    'advertise-address': MACHINE,
    'service-cluster-ip-range': SERVICES,
    'tls-cert-file': certificate,
    'tls-private-key-file': key,
    'token-auth-file': write('tokens.csv', `${token},admin,admin,system:masters`),
    'service-account-issuer': 'test',
    'service-account-key-file': key,
    'service-account-signing-key-file': key,
    'kubelet-preferred-address-types': 'InternalIP',
  }
  startServer(t, 'kube-apiserver', ...flags(options))
  mkdirSync('.kube')
  const cluster = { server: `https://${MACHINE}:6443`, 'certificate-authority': certificate }
  const kubeconfig = write('.kube/config', {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name: 'test', cluster }],
    users: [{ name: 'admin', user: { token } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
    'current-context': 'test',
  })
  await untilSucceeds('kubectl get --raw /readyz')
  return kubeconfig
}

async function startContainerd(t: Test): Promise<void> {
  mkdirSync('networks')
  const ipam = { type: 'host-local', subnet: PODS, routes: [{ dst: SERVICES, gw: MACHINE }] }
  const plugins = [{ type: 'bridge', bridge: 'pods', ipam }]
  write('networks/pods.conflist', { cniVersion: '1.0.0', name: 'pods', plugins })
  const config = `version = 2
    state = "/run/pods"
    disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.zfs"]
    grpc = { address = "${CONTAINERD}" }
    [plugins."io.containerd.grpc.v1.cri"]
    sandbox_image = "docker.io/library/pause:test"
    restrict_oom_score_adj = true
    disable_apparmor = true
    cni = { bin_dir = "${networkPlugins()}", conf_dir = "${resolve('networks')}" }`
  startServer(t, 'containerd', '--config', write('containerd.toml', config))
  await buildStandIn(
    'pause:test',
    'ENTRYPOINT ["/usr/bin/tini", "--", "/usr/bin/sleep", "infinity"]',
  )
  await untilSucceeds(`ctr --address ${CONTAINERD} version`)
  await loadImage('pause:test')
}

async function startStore(t: Test): Promise<string> {
  const postgres = await startPostgres({ at: { host: MACHINE, from: PODS } })
  t.teardown(() => postgres.stop())
  await administer(postgres, 'CREATE DATABASE aries')
  const { port, password } = new URL(postgres.url)
  const metadata = { name: 'postgres', labels: { 'kubernetes.io/service-name': 'postgres' } }
  const items = [
    { apiVersion: 'v1', kind: 'Service', metadata, spec: { ports: [{ port: 5432 }] } },
    {
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata,
      addressType: 'IPv4',
      ports: [{ name: '', port: Number(port) }],
      endpoints: [{ addresses: [MACHINE] }],
    },
  ]
  await shell(
    `kubectl create -f ${write('postgres.json', { apiVersion: 'v1', kind: 'List', items })}`,
  )
  return password
}

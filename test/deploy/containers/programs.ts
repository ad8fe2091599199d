/** What the test of containers needs on the machine. */
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'

/** By the package that has the program. */
const OF_DEBIAN = {
  'docker.io': ['docker', 'dockerd'],
  containerd: ['containerd', 'ctr'],
  runc: ['runc'],
  tini: ['tini'],
  debootstrap: ['debootstrap'],
  iproute2: ['ip'],
  iptables: ['iptables'],
  conntrack: ['conntrack'],
  openssl: ['openssl'],
}
const OF_CONDA_FORGE = {
  'kubernetes-server=1.34': ['kube-apiserver', 'kube-controller-manager', 'kube-scheduler'],
  'kubernetes-node=1.34': ['kubelet', 'kube-proxy'],
  'kubernetes-client=1.34': ['kubectl'],
  etcd: ['etcd'],
  coredns: ['coredns'],
  'docker-compose': ['docker-compose'],
}

/** Finds a program in the `PATH`. `relative` may also lead to a file beside those folders. */
export function find(relative: string): string | undefined {
  const folders = (process.env['PATH'] ?? '').split(delimiter)
  return folders.map((folder) => join(folder, relative)).find((file) => existsSync(file))
}

export const networkPlugins = (): string | undefined => find('../lib/cni')

function missingOf(packages: Readonly<Record<string, readonly string[]>>): string[] {
  return Object.keys(packages).filter((name) => !packages[name]!.every(find))
}

export function whyNoContainers(): string | undefined {
  if (process.getuid?.() !== 0) return 'needs root'
  if (!existsSync('/sys/fs/cgroup/memory'))
    return 'needs cgroup v1; boot with systemd.unified_cgroup_hierarchy=0'
  const debian = [
    ...missingOf(OF_DEBIAN),
    ...(networkPlugins() ? [] : ['containernetworking-plugins']),
    ...(existsSync('/usr/lib/postgresql') ? [] : ['postgresql']),
  ]
  const conda = missingOf(OF_CONDA_FORGE)
  const steps = [
    debian.length > 0 && `run \`apt-get install ${debian.join(' ')}\``,
    conda.length > 0 &&
      `add these programs to the end of the PATH: ${conda.join(' ')}. With micromamba or conda, \`micromamba create -p DIR -c conda-forge ${conda.join(' ')}\` installs them in DIR/bin`,
  ].filter(Boolean)
  return steps.length === 0 ? undefined : `lacks programs: ${steps.join(', and ')}`
}

/** A Docker in the sandbox, with stand-ins for the official images that are made from Debian's packages. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Test } from 'tap'
import { shell, untilSucceeds } from './guide.ts'
import { find } from './programs.ts'
import { startServer } from './sandbox.ts'

/** `base`: a root file system with Node and tini. */
export async function startDocker(t: Test, base: string, ...options: string[]): Promise<void> {
  mkdirSync('.docker/cli-plugins', { recursive: true })
  symlinkSync(find('docker-compose')!, '.docker/cli-plugins/docker-compose')
  writeFileSync('docker.json', '{ "exec-opts": ["native.cgroupdriver=cgroupfs"] }')
  startServer(t, 'dockerd', '--config-file', resolve('docker.json'), ...options)
  await untilSucceeds('docker info')
  // Without sources, apt-get asks no server, and finds that tini is installed.
  const unneeded = ['etc/apt/sources.list', 'var/cache/apt/*', 'var/lib/apt/lists/*', 'dev/*']
  const excluded = unneeded.map((path) => `--exclude './${path}'`).join(' ')
  await shell(`tar -C ${base} ${excluded} -c . | docker import - base`)
  await buildStandIn('node:26-bookworm-slim', 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin')
  await shell(
    'printf "FROM node:26-bookworm-slim\\nCOPY . /root/.npm\\nENV npm_config_offline=true npm_config_audit=false" > ../npm/Dockerfile',
    'docker build --tag node:26-bookworm ../npm',
  )
}

export async function buildStandIn(name: string, ...instructions: string[]): Promise<void> {
  writeFileSync('stand-in', ['FROM base', ...instructions].join('\n'))
  await shell(`docker build --tag ${name} - < ../stand-in`)
}

/** Builds the shipped Dockerfile, without the `--pull` of the guide. */
export async function buildProject(tag = 'latest'): Promise<void> {
  await shell(`docker build --network none --tag aries-project:${tag} .`)
}

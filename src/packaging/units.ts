/** The systemd units of the .deb. They are those of `config/deploy/` with other paths, so both have the same hardening. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ROOT } from './run.ts'

function packaged(name: string): string {
  return readFileSync(join(ROOT, 'config/deploy', name), 'utf8')
    .replace(/^# Absolute paths: .*\n/m, '')
    .replaceAll('/usr/bin/node /srv/aries/node_modules/aries/src/cli/bin.js', '/usr/bin/aries')
    .replaceAll('/srv/aries/node_modules/', '/usr/lib/aries/node_modules/')
    .replaceAll('/srv/aries/config/', '/etc/aries/')
    .replaceAll(' docs/', ' /usr/share/doc/aries/docs/')
}

/** The text of each unit, by its name. */
export function units(): Record<string, string> {
  const front = packaged('aries-front@.service')
  return {
    'aries.service': front
      .replace(/^#.*/, '# The front of /etc/aries/aries.yaml. In a cluster file, its id is f1.')
      .replace(/^Description=.*/m, 'Description=Aries reverse proxy and load balancer')
      .replaceAll('%i', 'f1'),
    'aries-front@.service': front,
    'aries-node@.service': packaged('aries-node@.service'),
    'aries-firewall.socket': packaged('aries-firewall.socket'),
    'aries-firewall@.service': packaged('aries-firewall@.service'),
    'aries-postgres-watcher.service': packaged('postgres/aries-postgres-watcher.service'),
  }
}

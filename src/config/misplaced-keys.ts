import { formatPath, type KeyPath } from './text/problems.ts'

const CERTIFICATE = '`tls: { certificates: [{ cert: …, key: … }] }`'

const ADVICE: readonly (readonly [path: RegExp, advice: string])[] = [
  [/^listeners\[\d+\]\.(https|ssl)$/, `for HTTPS, write \`http\` with ${CERTIFICATE}`],
  [/^listeners\[\d+\]\.(tls\.)?(cert|key)$/, `write ${CERTIFICATE}`],
  [
    /^routes\[\d+\]\.(copies(Max)?|count|pin|readyPath|(start|stop)TimeoutMs|stopSignal|lifecycle)$/,
    'put the `command` with this setting into an entry of `backends`, and name that entry in `backend`',
  ],
  [/^commands\.[^.]+\.copies(Max)?$/, 'write `count`, the number of copies in the whole cluster'],
  [/^(nodes|fronts|join|virtualAddresses)$/, 'it belongs in the cluster file, cluster.yaml'],
  [/^(listeners|routes|backends|store|key)$/, 'it belongs in the configuration, aries.yaml'],
]

/** Advice for an unknown key that is no typing error, where the most similar key would mislead. */
export function adviceForKey(path: KeyPath): string | undefined {
  return ADVICE.find(([pattern]) => pattern.test(formatPath(path)))?.[1]
}

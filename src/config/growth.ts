/** What works on one machine, and would break on several. Pure. */
import { judgeLinkedFolders, nodesOfData } from './linked-folders.ts'
import { scheduledCommands } from './schedule-entries.ts'
import { linkedPathOf } from './schema/plain.ts'
import type { Config } from './schema.ts'
import { upstreamUrls } from './upstream-names.ts'

type Values = Readonly<Record<string, string | undefined>>

/** A host of loopback, alone or in a URL, a list or a connection string. */
const LOOPBACK = /(?:^|[\s/@=,;("']|tcp:)(?:localhost|127(?:\.\d{1,3}){3}|\[::1\]|::1)(?![\w.@-])/i
/** A socket, or the URL of a database without a host. */
const SOCKET =
  /\/run\/(?:postgresql|mysqld|redis)|\.sock\b|^(?:postgres(?:ql)?|mysql2?|mariadb)(?:\+\w+)?:\/\/(?:[^/@]*@)?(?::\d+)?\/(?!.*[?&]host=[^/%])/
/** These say where a program listens or whom it admits, and name no service. */
const NO_SERVICE =
  /^(?:HOST|HOSTNAME|ASPNETCORE_URLS|(?:FLASK_RUN|UVICORN|NITRO|NUXT|HTTP|SERVER)_(?:HOST|ADDRESS)|ARIES_.*)$|(?:^|_)(?:BIND|LISTEN|NO_PROXY|ALLOWED|ORIGINS?|CORS|TRUSTED|CMD_ARGS)(?:_|$)/i

export const namesLocalService = (value: string): boolean =>
  LOOPBACK.test(value) || SOCKET.test(value)

/**
 * Each refusal says what to change, and shows no value. `machine`: the variables of its environment file. `allowed`: the
 * variables and upstreams that name a service which every machine has.
 */
export function growthRefusals(
  config: Config,
  machine: Values,
  allowed: readonly string[] = [],
): string[] {
  const { map, push, classes, tasks, variables } = config
  const commands = [...(config.commands?.values() ?? [])]
  const places = { nodes: [...map.nodes, { id: '', host: 'another machine' }] }
  const dividedOf = (pin: string | readonly string[] | undefined): readonly number[] =>
    judgeLinkedFolders(
      push.linkedFolders,
      { copies: 1, pin: pin ? [pin].flat() : undefined },
      places,
    ).divided
  const first = map.nodes[0]?.id
  const folderRefusals = (who: string, divided: readonly number[], cure: string): string[] =>
    divided.map((index) => {
      const path = linkedPathOf(push.linkedFolders[index]!)
      return `each machine has its own ${path}, so ${who} would find different files there; give ${cure} \`pin: [${first}]\`, or write \`{ path: ${path}, kind: shared }\` in \`push.linkedFolders\` if all machines mount the same folder there, or \`kind: cache\` if their files may differ; then push`
    })
  const ofModules = [
    ...Array.from(tasks, () => undefined),
    ...classes.values().map(({ pin }) => pin),
  ].map(dividedOf)
  const isOneStaying = commands.length > 0 || ofModules.some(({ length }) => length === 0)

  const mayLeave = (pin: string | readonly string[] | undefined): boolean =>
    [pin].flat().some((id) => id !== first)
  const scheduled = Array.from(scheduledCommands(config), ([name, { pin, env }]) => ({
    name,
    env,
    pin: pin ?? nodesOfData(config),
  }))
  const moving = [...commands, ...scheduled].filter(({ pin }) => mayLeave(pin))
  const isAnyMoving =
    moving.length + tasks.size > 0 || classes.values().some(({ pin }) => mayLeave(pin))
  const localRefusals = (values: Values, where: string): string[] =>
    Object.entries(isAnyMoving ? values : {})
      .filter(([name]) => !NO_SERVICE.test(name) && !allowed.includes(name))
      .filter(([, value = '']) => namesLocalService(value))
      .map(([name]) => localRefusal(name, where))
  const upstreams = new Set([...config.routes, ...config.listeners].flatMap(upstreamUrls))
  const own = variables?.values ?? {}
  const inUse = Object.entries(machine).filter(([name]) => !Object.hasOwn(own, name))
  return [
    ...commands.flatMap(({ name, pin, isBackground }) =>
      folderRefusals(
        `the copies of the command ${name}`,
        dividedOf(pin),
        isBackground ? 'the command' : 'the command a named backend with',
      ),
    ),
    ...folderRefusals(
      'tasks and workers',
      isOneStaying ? [] : (ofModules[0] ?? []),
      'the class that writes there',
    ),
    ...localRefusals(own, '`aries env`'),
    ...localRefusals(Object.fromEntries(inUse), 'the environment file of the machine'),
    ...moving.flatMap(({ name, env = {} }) => localRefusals(env, `\`env\` of the command ${name}`)),
    ...[...upstreams]
      .filter((url) => (LOOPBACK.test(url) || url.startsWith('unix:')) && !allowed.includes(url))
      .map((url) => localRefusal(url, 'the configuration')),
  ]
}

const localRefusal = (name: string, where: string): string =>
  `${name} in ${where} names a service at localhost, which the other machines lack; give it an address that all machines reach, or add \`--allow-localhost ${name}\` if every machine has that service`

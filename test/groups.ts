/** The test files that share a process, because its start and that of its front cost more than their tests. */
import { matchesGlob } from 'node:path'

/**
 * A file fits into a group if it leaves the globals as they were, and does not depend on what the shared front keeps:
 * its log, its counters and its number of shards.
 */
const GROUPS = [
  'test/contract/front/{abandoned,access,cors,files,login-service,response-headers,routes}.test.ts',
  'test/contract/front/{client-claims,compress,connection-login,error-pages,public-urls}.long.test.ts',
  'test/contract/workers/{handles,idempotency,schemas,sockets,sql-statements,state}.test.ts',
  'test/{addresses,admin,config,gossip,placement,setup,sickness,watcher}/+([a-z-]).test.ts',
  'test/front/{access,balance,board,certificate,client-hello,new-workers,nodes,proxy-protocol,routes,upstream-group}.test.ts',
  'test/host/moves/+([a-z-]).test.ts',
  'test/host/{body,committer,flight-recorder,forwarder,new-workers,replies,session-log,state-reader}.test.ts',
  'test/host/worker/sql/{memory-database,page-sections,recent-pages,schema}.test.ts',
  'test/node/{admission,eviction,eviction-ping,lease,load,recovery,sick-leave}.test.ts',
  'test/wire/{client-sessions,owner-client,owners,sessions,stream-list,http2/frames,http2/hpack,http2/messages}.test.ts',
  'test/worker/{client-values,content-coding,counter,memory-socket,request,result-stream,shop,state,value-text}.test.ts',
]

/** The units of each process, in the order of their first. */
export function inProcesses<Unit extends { readonly name: string; readonly runsAlone: boolean }>(
  units: readonly Unit[],
): Unit[][] {
  const groupOf = ({ name, runsAlone }: Unit): string =>
    (!runsAlone && GROUPS.find((group) => matchesGlob(name, group))) || name
  return [...Map.groupBy(units, groupOf).values()]
}

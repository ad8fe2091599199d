import type { BackendUse } from '../../admin/upstream-info.ts'
import type { CompiledBackend } from '../upstreams/addresses.ts'

interface Member {
  readonly backend: CompiledBackend
  readonly priority: number
}

/** Which backends each upstream belongs to, and how many clients wait for them. */
export class BackendUses {
  /** By URL, and then by the name of the backend. */
  readonly #members = new Map<string, Map<string, Member>>()
  /** By shard. */
  readonly #queued = new Map<number, ReadonlyMap<string, number>>()

  set(backends: readonly CompiledBackend[]): void {
    this.#members.clear()
    for (const backend of backends) {
      for (const { upstreams, priority } of backend.items) {
        for (const { url } of upstreams) {
          const uses = this.#members.get(url) ?? new Map<string, Member>()
          this.#members.set(url, uses.set(backend.backendName, { backend, priority }))
        }
      }
    }
  }

  setQueued(shard: number, queued: ReadonlyMap<string, number>): void {
    this.#queued.set(shard, queued)
  }

  closesWhenDown(url: string): boolean {
    return [...(this.#members.get(url)?.values() ?? [])].some(
      ({ backend }) => backend.closeWhenDown,
    )
  }

  of(url: string, canBeActive: (url: string) => boolean): BackendUse[] {
    return Array.from(this.#members.get(url) ?? [], ([name, { backend, priority }]): BackendUse => {
      const queued = [...this.#queued.values()].reduce(
        (sum, ofShard) => sum + (ofShard.get(name) ?? 0),
        0,
      )
      if (!backend.activeStandby) return { name, queued, ...(priority > 0 && { role: 'backup' }) }
      const active = backend.items
        .filter(({ weight, drain }) => weight !== 0 && !drain)
        .sort((a, b) => a.priority - b.priority)
        .flatMap((item) => item.upstreams)
        .find((each) => canBeActive(each.url))
      return { name, queued, role: active?.url === url ? 'active' : 'standby' }
    })
  }
}

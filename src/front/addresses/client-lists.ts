import type { Changes } from './tracker.ts'

/** Of one front. The clients beyond notice a lost front when they send. */
const CONNECTIONS_MAX = 1_000_000

/** The keys of connections, by address. */
export class ClientList {
  readonly #byAddress = new Map<string, Set<string>>()
  #size = 0

  apply({ added, removed }: Changes): void {
    for (const key of removed) {
      if (this.#byAddress.get(addressIn(key))?.delete(key)) this.#size--
    }
    for (const key of added) {
      if (this.#size >= CONNECTIONS_MAX) return
      const keys = this.#byAddress.get(addressIn(key)) ?? new Set()
      this.#byAddress.set(addressIn(key), keys)
      this.#size -= keys.size
      this.#size += keys.add(key).size
    }
  }

  countAt(address: string): number {
    return this.#byAddress.get(address)?.size ?? 0
  }

  keysAt(address: string): string[] {
    return [...(this.#byAddress.get(address) ?? [])]
  }

  keys(): string[] {
    return [...this.#byAddress.keys()].flatMap((address) => this.keysAt(address))
  }
}

function addressIn(key: string): string {
  return key.slice(0, key.indexOf(' '))
}

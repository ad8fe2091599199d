/** The project's `Headers`, whose values are sent as UTF-8. Node only accepts latin1. */
const Native = globalThis.Headers

type Fields = ConstructorParameters<typeof Headers>[0]

for (const name of ['append', 'set'] as const) {
  const change = Native.prototype[name]
  const value = function (this: Headers, field: string, text: string): void {
    change.call(this, field, isOfBytes(text) ? text : asBytes(text))
  }
  Object.defineProperty(Native.prototype, name, { value, writable: true, configurable: true })
}

Object.defineProperty(Native.prototype, 'getAll', {
  writable: true,
  configurable: true,
  value(this: Headers, name: string): string[] {
    if (String(name).toLowerCase() === 'set-cookie') return this.getSetCookie()
    throw new TypeError('getAll() can only be used with the header name "Set-Cookie".')
  },
})

/** Converts headers only if `make` fails, because most need no conversion. */
export function withHeaders<I extends object, T>(init: I, make: (init: I) => T): T {
  try {
    return make(init)
  } catch (error) {
    const headers = Object((init as { readonly headers?: Fields }).headers) as object
    const isList = Symbol.iterator in headers
    const pairs = isList ? [...(headers as Iterable<[string, string]>)] : Object.entries(headers)
    if (pairs.every(([, value]) => isOfBytes(value))) throw error
    return make({ ...init, headers: pairs.map(([name, value]) => [name, asBytes(value)]) })
  }
}

export const ProjectHeaders: typeof Native = new Proxy(Native, {
  construct(native, [headers]: [Fields], target) {
    const type = target === ProjectHeaders ? native : target
    return withHeaders(
      { headers },
      (init) => Reflect.construct(native, [init.headers], type) as Headers,
    )
  },
})

function isOfBytes(value: unknown): boolean {
  return !/[^\0-\xff]/.test(String(value))
}

function asBytes(value: unknown): string {
  return Buffer.from(String(value)).toString('latin1')
}

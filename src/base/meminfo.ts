/** Reads a size, in bytes, from the text of /proc/meminfo or /proc/…/status. Undefined: the system does not report it. */
export function sizeIn(text: string | undefined, name: string): number | undefined {
  const [, kib] = new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(text ?? '') ?? []
  return kib === undefined ? undefined : 1_024 * Number(kib)
}

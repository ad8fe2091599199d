/** A test, as far as those need it who start something for its time. */
export interface Teardown {
  teardown(fn: () => unknown): void
}

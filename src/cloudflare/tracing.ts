/** `tracing` of `cloudflare:workers`. No span is recorded, as at Cloudflare when a request is not sampled. */

const CHANGES = [
  'addLink',
  'addLinks',
  'recordException',
  'setAttribute',
  'setAttributes',
  'setStatus',
  'updateName',
]

class Span {
  static {
    // Each returns the span, as `valueOf` does.
    for (const name of CHANGES) Object.assign(Span.prototype, { [name]: Object.prototype.valueOf })
  }
  readonly isTraced = false

  spanContext(): object {
    return { traceId: '0'.repeat(32), spanId: '0'.repeat(16), traceFlags: 0 }
  }

  end(): void {}
}

type Run = (...args: unknown[]) => unknown

const span = new Span()
const inSpan = (_name: string, run: Run, ...args: unknown[]): unknown => run(span, ...args)

export const tracing = {
  Span,
  enterSpan: inSpan,
  startActiveSpan: inSpan,
  startSpan: (): Span => span,
  getActiveSpan: (): Span => span,
  withActiveSpan: (_span: Span, run: Run, ...args: unknown[]): unknown => run(...args),
}

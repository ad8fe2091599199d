import type { Duplex } from 'node:stream'
import { dropped } from '../../base/garbage.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { reset } from '../../net/reset.ts'
import { DirectWriter, type StreamHandler, setHandler } from '../../net/sockets.ts'
import type { Timed } from '../../net/time.ts'
import { LINGER_MS } from '../../wire/http1/grammar.ts'
import { type ForwardTimes, reportTimeout } from '../plan/time-limits.ts'
import type { EngineContext } from './context.ts'
import { FrameEnds } from './frame-ends.ts'

/** A Close frame with code 1012, Service Restart. */
const RESTART_FRAME = [0x88, 2, 0x03, 0xf4]

/** Reports the end of a tunnel. `bytesIn`: from the client. `bytesOut`: to the client. */
export type TunnelEnded = (bytesIn: number, bytesOut: number) => void

interface TunnelInit {
  readonly client: Duplex
  readonly target: Duplex
  readonly times: ForwardTimes
  /** The protocol inside the tunnel; undefined when it is not known. */
  readonly protocol: string | undefined
}

/**
 * An upgraded connection. It passes bytes in both directions until both sides have ended, one has
 * failed, or nothing has arrived for too long. There are many tunnels, and most are idle, so a
 * tunnel keeps nothing of its request in memory.
 */
export class Tunnel implements Timed {
  deadlineMs: number
  readonly #engine: EngineContext
  readonly #ended: TunnelEnded
  readonly #client: Duplex
  readonly #target: Duplex
  readonly #times: ForwardTimes
  /** The protocol has its own end marker, so a normal TCP close does not look like a complete message. */
  readonly #hasEndMarker: boolean
  #toClient: TunnelSide | undefined
  #open = true
  #bytesIn = 0
  #bytesOut = 0

  constructor(engine: EngineContext, init: TunnelInit, ended: TunnelEnded) {
    this.#engine = engine
    this.#ended = ended
    this.#client = init.client
    this.#target = init.target
    this.#times = init.times
    this.#hasEndMarker = init.protocol?.toLowerCase() === 'websocket'
    this.deadlineMs = engine.deadlines.after(init.times.tunnelIdleTimeoutMs)
  }

  /** Begins to pass bytes. The arguments are the data that was already read from each side. */
  begin(fromClient: Buffer | undefined, fromTarget: Buffer | undefined): void {
    const client = this.#client
    const target = this.#target
    this.#engine.deadlines.add(this)
    this.#engine.clients.tunnelBegan(this)
    keepAlive(client)
    keepAlive(target)
    setHandler(client, new TunnelSide(this, client, target))
    const frames = this.#hasEndMarker ? new FrameEnds() : undefined
    this.#toClient = new TunnelSide(this, target, client, frames)
    setHandler(target, this.#toClient)
    if (fromClient !== undefined && fromClient.length > 0) {
      // These bytes arrived with the request, so the engine has counted them already.
      this.#bytesIn += fromClient.length
      target.write(fromClient)
    }
    if (fromTarget !== undefined && fromTarget.length > 0) {
      this.countBytes(target, fromTarget.length)
      frames?.pass(fromTarget, false)
      client.write(fromTarget)
    }
    client.resume()
    target.resume()
  }

  get client(): Duplex {
    return this.#client
  }

  dismiss(): boolean {
    return this.#toClient!.dismiss()
  }

  expired(): void {
    reportTimeout(
      this.#times,
      'tunnelIdleTimeoutMs',
      'a tunnel was closed, because it carried no data for too long',
    )
    this.destroy()
  }

  destroy(): void {
    for (const end of [this.#client, this.#target]) {
      if (this.#hasEndMarker) end.destroy()
      else if ('resetAndDestroy' in end) reset(end)
      else
        end.destroy(
          new Error('the tunnel between the client and the server was cut off before its end'),
        )
    }
    this.#finish()
  }

  // Events of the two sides.

  countBytes(from: Duplex, bytes: number): void {
    const { stats } = this.#engine
    if (from === this.#client) {
      this.#bytesIn += bytes
      stats.bytesIn += bytes
    } else {
      this.#bytesOut += bytes
      stats.bytesOut += bytes
    }
    this.deadlineMs = this.#engine.deadlines.after(this.#times.tunnelIdleTimeoutMs)
  }

  closed(): void {
    if (this.#client.destroyed && this.#target.destroyed) this.#finish()
    else this.#endOther(this.#client.destroyed ? this.#target : this.#client)
  }

  /**
   * Sends the remaining data of the closed side to the other one, which gets a deadline because it may never close.
   */
  #endOther(end: Duplex): void {
    end.end(() => {
      this.deadlineMs = this.#engine.deadlines.after(LINGER_MS)
    })
  }

  #finish(): void {
    if (!this.#open) return
    this.#open = false
    this.#engine.deadlines.delete(this)
    this.#engine.clients.tunnelEnded(this)
    this.#ended(this.#bytesIn, this.#bytesOut)
  }
}

/** Forwards the data of one side to the other. */
class TunnelSide implements StreamHandler {
  readonly #tunnel: Tunnel
  readonly #from: Duplex
  readonly #to: Duplex
  readonly #writer: DirectWriter
  /** Set for the data of a WebSocket's server. */
  readonly #frames: FrameEnds | undefined
  #state: 'open' | 'dismissed' | 'ended' = 'open'

  constructor(tunnel: Tunnel, from: Duplex, to: Duplex, frames?: FrameEnds) {
    this.#tunnel = tunnel
    this.#from = from
    this.#to = to
    this.#writer = new DirectWriter(to)
    this.#frames = frames
  }

  /** Sends a Close frame after the current frame. The client's response tells the server. */
  dismiss(): boolean {
    if (this.#frames === undefined || this.#state !== 'open') return false
    this.#state = 'dismissed'
    this.#closeBetweenFrames()
    return true
  }

  #closeBetweenFrames(): void {
    const { isBetween, hasClosed } = this.#frames!
    if (!isBetween || !this.#to.writable) return
    if (!hasClosed) this.#writer.write(Buffer.from(RESTART_FRAME))
    this.ended()
  }

  data(chunk: Buffer): void {
    if (this.#to.destroyed || this.#state === 'ended') return
    const isDismissed = this.#state === 'dismissed'
    const bytes = this.#frames?.pass(chunk, isDismissed) ?? chunk.length
    this.#tunnel.countBytes(this.#from, bytes)
    dropped(chunk.length)
    this.#writer.write(isDismissed ? chunk.subarray(0, bytes) : chunk)
    if (isDismissed) this.#closeBetweenFrames()
    if (this.#writer.needsDrain) this.#from.pause()
  }

  ended(): void {
    if (this.#state !== 'ended') this.#writer.end()
    this.#state = 'ended'
  }

  drained(): void {
    this.#to.resume()
  }

  finished(): void {}

  failed(): void {
    this.#tunnel.destroy()
  }

  closed(): void {
    this.#tunnel.closed()
  }
}

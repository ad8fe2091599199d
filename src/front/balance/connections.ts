import { clientNetwork } from '../../route/request-key.ts'
import { BackendPicker, type BoundGroup, type UpstreamBalance } from './backend-picker.ts'

/** Sends a TCP connection to the server with the fewest, or to that of its client's address. */
export class ConnectionPicker extends BackendPicker<BoundGroup> {
  readonly path = ''

  constructor(balance: UpstreamBalance, bound: BoundGroup, clientAddress: string) {
    super(balance, bound, bound.affinity && clientNetwork(clientAddress), true)
  }

  override get tunnel(): boolean {
    return true
  }

  onConnected(): void {
    this.beginTunnel(true)
  }

  /** A server that drops its clients without a byte has the fewest connections, and would get all new ones. */
  onDropped(): void {
    this.broken()
    this.balance.chooser.failed(this.slot, this, performance.now())
  }

  protected refusal(): undefined {
    return undefined
  }
}

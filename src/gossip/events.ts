import type { ClusterMap } from '../config/schema.ts'
import type { OwnAddress } from '../config/text/places.ts'
import type { MapVersion } from './header.ts'
import type { Claim, HeldMap } from './member-table.ts'
import type { Packet } from './packet.ts'
import type { GossipTimes } from './presets.ts'
import type { JoinedNode, LoadVector, MemberChange, MemberMeta, Notice, Place } from './types.ts'

export interface CoreInit {
  readonly selfId: string
  readonly map: ClusterMap
  /** `hashMap(map)`. */
  readonly mapHash: string
  readonly times: GossipTimes
  /** Wall-clock time of this start, in milliseconds. Must be larger than that of earlier starts. */
  readonly boot: number
  readonly nowMs: number
  /** Claims known in advance. Used to simulate a cluster that has been running for hours. */
  readonly initialClaims?: readonly Claim[]
  /** The address of this member if it is not in the map. */
  readonly joining?: Place | undefined
  readonly own?: OwnAddress | undefined
}

/** All events that the core handles. */
export type GossipEvent =
  | { readonly type: 'start' }
  | { readonly type: 'tick' }
  /** The wall clock was set. */
  | { readonly type: 'clock'; readonly wallMs: number }
  | {
      readonly type: 'packet'
      readonly from: string
      /** Boot number of the sender. */
      readonly boot: number
      /**
       * Whether it was sent to our current boot. Otherwise it may be a replay, and its content is
       * ignored.
       */
      readonly current: boolean
      /** Identifies the sender's map. */
      readonly map: MapVersion
      /** Largest payload of a response that is no larger than the request. */
      readonly answerBytesMax: number
      /** It came over TCP and is answered on the same connection. */
      readonly stream: boolean
      readonly packet: Packet
    }
  | { readonly type: 'load'; readonly load: LoadVector }
  | { readonly type: 'meta'; readonly meta: Partial<MemberMeta> }
  | ({ readonly type: 'map'; readonly mapHash: string } & HeldMap)
  /** `hasEnded`: the parent of the member's process has seen it end, so the member is not merely starting. */
  | ({ readonly type: 'refused'; readonly hasEnded?: boolean } & Refusal)
  /** The kernel of the member has accepted a TCP connection. */
  | { readonly type: 'connected'; readonly id: string }
  /** A node that is not in the map wants to join; see `GossipDriver.join`. */
  | { readonly type: 'join'; readonly node: JoinedNode }
  | { readonly type: 'tell'; readonly notices: readonly Notice[] }
  | { readonly type: 'leave' }

export interface Send {
  readonly to: Place
  /** Expected boot number of the receiver; 0 when unknown. */
  readonly toBoot: number
  readonly payload: Buffer
  /** Send over TCP: a probe on a new connection, an answer on the connection of the request. */
  readonly stream: boolean
}

/** The effects that the driver must carry out, in this order. */
export interface GossipEffects {
  /** New boot number of this member, because an earlier life had a higher one. */
  boot?: number
  /** Members or their addresses have changed: see `GossipCore.places`. */
  placesChanged?: boolean
  /** What the sender of the packet has told this member. */
  notice?: Notice
  readonly sends: Send[]
  readonly changes: MemberChange[]
}

export interface Refusal {
  readonly id: string
  /** The boot of the member that was known when the connection began. Absent: the one that is known now. */
  readonly boot?: number
}

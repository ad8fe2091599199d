import { addressesArea } from './addresses-area.ts'
import type { SimArea } from './area.ts'
import { copiesArea } from './copies/area.ts'
import { countedArea } from './counted/area.ts'
import { gainArea } from './gain/area.ts'
import { gossipArea } from './gossip-area.ts'
import {
  forceArea,
  leaveArea,
  moveArea,
  outageArea,
  releaseArea,
  scriptedAreas,
} from './move-area.ts'
import { placementArea } from './placement-area.ts'
import { pushesArea } from './pushes/area.ts'
import { rebalanceArea } from './rebalance-area.ts'
import { requestsArea } from './requests-area.ts'
import { schedulesArea } from './schedules-area.ts'
import { healthyArea, hoursArea, sicknessArea } from './sickness-area.ts'

/** All areas of `npm run sim`. */
export const areas: readonly SimArea[] = [
  gossipArea,
  placementArea,
  rebalanceArea,
  gainArea,
  requestsArea,
  moveArea,
  releaseArea,
  outageArea,
  forceArea,
  leaveArea,
  ...scriptedAreas,
  pushesArea,
  copiesArea,
  countedArea,
  schedulesArea,
  addressesArea,
  healthyArea,
  hoursArea,
  sicknessArea,
]

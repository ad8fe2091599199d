import { isSuccessor } from '../../front/handover/successor.ts'
import { IS_SUPERVISED, recover } from '../../front/handover/supervised.ts'
import { runFront } from '../../front/run-front.ts'
import { type MemberOptions, runMember } from './member.ts'
import { type AddressOptions, joiningEntry, ownAddressOf } from './own-address.ts'

/** `aries front [--id f1]`: resolves with the exit code when the front has ended. */
export async function front(options: MemberOptions & AddressOptions): Promise<number> {
  const own = ownAddressOf(options)
  const { id, advertise: host, bind, ports } = options
  const joining =
    host === undefined || ports === undefined
      ? undefined
      : await joiningEntry({ id, host, ...(bind && { bind }) }, ports, ['gossip', 'admin'])
  const recovery = IS_SUPERVISED && !isSuccessor() ? await recover() : undefined
  return runMember('front', { ...options, lastConfig: recovery?.config }, (run) =>
    runFront({ ...run, own, joining }, recovery),
  )
}

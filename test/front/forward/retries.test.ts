import t from 'tap'
import { Retries } from '../../../src/front/forward/retries.ts'
import type { AttemptOutcome, Picker } from '../../../src/front/plan/plan.ts'

t.test('under overload, only a request that never began is sent again', async (t) => {
  const picker = {
    refused: ({ fault }, mayRepeat) => (fault ? 'not-begun' : mayRepeat ? 'failed' : undefined),
  } as Picker
  const refusal = (isOverloaded: boolean, fault?: string) =>
    new Retries().refusal({ status: 503, fault } as AttemptOutcome, 'GET', picker, isOverloaded)
  t.strictSame(
    [refusal(false), refusal(true), refusal(true, 'ARIES_E_OVERLOADED')],
    ['failed', undefined, 'not-begun'],
  )
})

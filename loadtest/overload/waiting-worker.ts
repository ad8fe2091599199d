import { setTimeout } from 'node:timers/promises'
import { Worker } from 'aries'
import { WORK_MS } from './work.ts'

export default class Waiting extends Worker {
  async fetch(): Promise<Response> {
    await setTimeout(WORK_MS)
    return new Response('done')
  }
}
